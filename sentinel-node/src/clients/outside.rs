//! Serves `sentinel outside-port`, for clients that cannot reach the addresses which servers and sentinels use among themselves.
//!
//! That port only lets clients find servers, so every reply on it can be translated. An address without an entry is never shown.

use std::collections::BTreeMap;

use sentinel_proto::HostPort;
use sentinel_proto::command::{ClientRequest, Request, SentinelRequest};
use sentinel_proto::reply::{
    ErrorReply, InstanceSummary, MasterDescription, ReplicaDescription, SentinelDescription,
};
use sentinel_proto::resp::Frame;

use super::context::Context;
use crate::pubsub::Published;

/// The port that a client has connected to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Side {
    #[default]
    Inside,
    Outside,
}

impl Side {
    pub(super) fn admit(self, request: &Request) -> Result<(), ErrorReply> {
        match self == Self::Inside || is_discovery(request) {
            true => Ok(()),
            false => Err(ErrorReply::err(
                "the outside port only lets clients find servers: send this command to the sentinel's main port",
            )),
        }
    }

    pub(super) fn addresses(self, context: &Context) -> Addresses<'_> {
        Addresses((self == Self::Outside).then_some(&context.settings.outside_addresses))
    }
}

fn is_discovery(request: &Request) -> bool {
    use {ClientRequest as C, Request as R, SentinelRequest as S};
    matches!(
        request,
        R::Ping(_)
            | R::Auth { .. }
            | R::Hello(_)
            | R::Command(_)
            | R::Info(_)
            | R::Role
            | R::Subscribe(_)
            | R::Unsubscribe(_)
            | R::Psubscribe(_)
            | R::Punsubscribe(_)
            | R::Client(
                C::SetName(_) | C::GetName | C::SetLibName(_) | C::SetLibVersion(_) | C::Id | C::NoEvict(_)
            )
            | R::Sentinel(
                S::GetMasterAddr(_) | S::Masters | S::Master(_) | S::Replicas(_) | S::Sentinels(_) | S::MyId
            )
    )
}

/// Translates addresses for one side. Each method returns `None` for what that side must not see.
#[derive(Clone, Copy)]
pub(super) struct Addresses<'a>(Option<&'a BTreeMap<HostPort, HostPort>>);

impl Addresses<'_> {
    pub(super) fn of(self, inside: HostPort) -> Option<HostPort> {
        match self.0 {
            Some(entries) => entries.get(&inside).cloned(),
            None => Some(inside),
        }
    }

    fn translate(self, summary: &mut InstanceSummary) -> Option<()> {
        if let Some(entries) = self.0 {
            summary.address = entries.get(&summary.address)?.clone();
        }
        Some(())
    }

    pub(super) fn master(self, mut master: MasterDescription) -> Option<Frame> {
        self.translate(&mut master.summary)?;
        Some(Frame::from(&master))
    }

    pub(super) fn replica(self, mut replica: ReplicaDescription) -> Option<Frame> {
        if self.0.is_some() {
            self.translate(&mut replica.summary)?;
            replica.summary.name = replica.summary.address.to_string();
            replica.master = replica.master.and_then(|master| self.of(master));
        }
        Some(Frame::from(&replica))
    }

    pub(super) fn sentinel(self, mut sentinel: SentinelDescription) -> Option<Frame> {
        self.translate(&mut sentinel.summary)?;
        Some(Frame::from(&sentinel))
    }

    /// An event about a known instance, or a switch, shows any other unknown address as `? 0`.
    pub(super) fn event(self, published: &Published) -> Option<Published> {
        let event = published.event.clone().without_remark();
        if let Some(instance) = event.instance() {
            self.of(instance.address().clone())?;
        }
        let translate = |inside: &HostPort| self.of(inside.clone()).unwrap_or_else(|| HostPort::new("?", 0));
        Some(Published::new(event.map_addresses(&translate), published.at))
    }
}
