//! Delivers a monitor's `INFO` requests. They use the probe link, so they are not ordered with respect to operations.

use sentinel_core::observe::monitor::MonitorInput;
use sentinel_proto::info::InstanceReport;

use super::instances::server_of;
use super::node::Inbound;
use super::replies::Asked;
use super::world::{Event, World};

/// The model loses packets for good, so an unanswered request is replaced after this long.
const LOST_AFTER_MS: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InfoRequest {
    sent: u64,
    /// The link's generation, and the process at its other end.
    link: Option<(u64, u64)>,
    full: bool,
}

impl World {
    pub(crate) fn ask_info(&mut self, node: usize, instance: usize, full: bool) {
        let sent = self.now;
        let Some(watch) = self.watch_mut(node, instance) else {
            return;
        };
        let link = watch.link;
        if watch
            .info
            .is_some_and(|awaited| awaited.link == link && sent < awaited.sent + LOST_AFTER_MS)
        {
            return;
        }
        let request = *watch.info.insert(InfoRequest { sent, link, full });
        if self.net.there(node, server_of(instance)) {
            let at = sent + self.net.delay(&mut self.rng);
            self.info_at(at, (node, instance), request, None);
        }
    }

    /// The request reaches the server, or its reply reaches the monitor. `None` if it is lost.
    pub(super) fn carry_info(
        &mut self,
        node: usize,
        instance: usize,
        request: InfoRequest,
        reply: Option<String>,
    ) -> Option<()> {
        let watch = self
            .watch_mut(node, instance)
            .filter(|watch| watch.info == Some(request) && watch.link == request.link)?;
        if let Some(text) = reply {
            watch.info = None;
            let report = (!text.starts_with('-')).then(|| Box::new(InstanceReport::parse(&text)))?;
            let input = if request.full {
                MonitorInput::FullInfo(report)
            } else {
                MonitorInput::Info(report)
            };
            self.inbox.push_back((node, Inbound::Monitor(instance, input)));
            return Some(());
        }
        let (server, run) = (server_of(instance), request.link?.1);
        let process = self
            .servers
            .process(server)
            .filter(|process| process.run == run)?;
        if process.is_hung(self.now) {
            self.info_at(process.hung_until, (node, instance), request, None);
        } else if self.net.back(node, server) {
            let text = match self.servers.error_to(server, Asked::Info) {
                Some(error) => format!("-{error}"),
                None => self.servers.info(server, request.full)?,
            };
            let at = self.now + self.net.delay(&mut self.rng);
            self.info_at(at, (node, instance), request, Some(text));
        }
        Some(())
    }

    fn info_at(
        &mut self,
        at: u64,
        (node, instance): (usize, usize),
        request: InfoRequest,
        reply: Option<String>,
    ) {
        let boot = self.nodes[node].boot;
        self.at(
            at,
            Event::Info {
                node,
                boot,
                instance,
                request,
                reply,
            },
        );
    }
}
