//! Delivers a monitor's `INFO` requests. They use the probe link, so they are not ordered with respect to operations.

use sentinel_core::observe::monitor::MonitorInput;
use sentinel_proto::info::InstanceReport;

use super::instances::server_of;
use super::node::Inbound;
use super::replies::CommandClass;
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
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        let link = monitor.link;
        if monitor
            .info
            .is_some_and(|awaited| awaited.link == link && sent < awaited.sent + LOST_AFTER_MS)
        {
            return;
        }
        let request = *monitor.info.insert(InfoRequest { sent, link, full });
        if self.net.request_arrives(node, server_of(instance)) {
            let at = sent + self.net.delay(&mut self.rng);
            self.schedule_info(at, (node, instance), request, None);
        }
    }

    /// The request reaches the server, or its reply reaches the monitor. `None` if it is lost.
    pub(super) fn deliver_info(
        &mut self,
        node: usize,
        instance: usize,
        request: InfoRequest,
        reply: Option<String>,
    ) -> Option<()> {
        let monitor = self
            .monitor_mut(node, instance)
            .filter(|monitor| monitor.info == Some(request) && monitor.link == request.link)?;
        if let Some(text) = reply {
            monitor.info = None;
            let report =
                (!text.starts_with('-')).then(|| Box::new(self.mutate_info(InstanceReport::parse(&text))))?;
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
            self.schedule_info(process.hung_until, (node, instance), request, None);
        } else if self.net.reply_arrives(node, server) {
            let text = match self.servers.error_for(server, CommandClass::Info) {
                Some(error) => format!("-{error}"),
                None => self.servers.info(server, request.full)?,
            };
            let at = self.now + self.net.delay(&mut self.rng);
            self.schedule_info(at, (node, instance), request, Some(text));
        }
        Some(())
    }

    fn schedule_info(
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
