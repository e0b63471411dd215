//! Carries out the node's outputs, or passes them to the parts that do.

use super::Service;
use crate::base::event_text;
use crate::base::schedule::Topics;
use quorum_core::level::Level;
use quorum_core::node::{Output, PartReply, ServicePart, ServiceRequests};
use quorum_core::resource::Stepping;
use quorum_net::comms::Outgoing;

impl Service {
    pub(super) fn execute_outputs(&mut self) {
        let mut datagrams = Vec::new();
        while let Some(output) = self.next_output() {
            self.cx.changed |= Topics::INPUT;
            match output {
                Output::Datagram(to, datagram) => {
                    datagrams.push(Outgoing {
                        to,
                        bytes: datagram.to_bytes_with_level(Level::NEWEST),
                        turn: datagram.heartbeat_number(),
                    });
                }
                Output::Packet(to, packet) => datagrams.push(Outgoing {
                    to,
                    bytes: packet.to_bytes(Level::NEWEST),
                    turn: packet.turn(),
                }),
                Output::Message(to, message) => self.cx.send(&to, &message),
                Output::HealthCheck(output) => {
                    self.history.on_check_output(&self.cx, &output);
                    self.resources.on_check_output(&self.cx, *output);
                }
                Output::Power(output) => self.fence_agents.execute(&self.cx, *output),
                Output::Monitor(order) => self.resources.execute(&self.cx, order),
                Output::Answer { ticket, answer } => self.pending.on_reply(ticket, answer),
                Output::Everywhere { ticket, .. } => self.pending.on_applied_everywhere(ticket),
                Output::SetAside(aside) => {
                    self.stored.set_aside(&aside);
                    self.cx
                        .journal
                        .log_event(event_text::set_aside_event(aside.why));
                }
                Output::Event(quorum_core::node::Event::TermEnded { .. })
                    if self.disks.refuses_log(&self.cx) => {}
                Output::Event(event) => {
                    if let Some(happening) = event_text::node_event(&event, &self.cx.node) {
                        self.cx.journal.log_event(happening);
                    }
                }
                // `next_output` has already passed disk and log commands to the quorum disk
                // manager.
                Output::Disk(_) | Output::Log(_) => {}
            }
        }
        while let Some(reply) = self.cx.node.poll_part_reply() {
            self.deliver_reply(reply);
        }
        self.links.send_datagrams(datagrams);
    }

    fn deliver_reply(&mut self, reply: PartReply) {
        let PartReply { ticket, answer, .. } = reply;
        match reply.part {
            ServicePart::Proposals => self.cx.changes.on_reply(ticket, answer),
            ServicePart::Copies => self.copies.on_reply(ticket, &answer),
            ServicePart::History => self.history.on_reply(&self.cx, &answer),
            ServicePart::FollowedFiles => {
                let follower = &mut self.resources.follower;
                follower.on_reply(&mut self.cx, ticket, answer);
            }
        }
    }

    /// Returns the node's next output. If there is none, performs the steps that orders wait for.
    fn next_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.disks.without_waking().next_output(&mut self.cx) {
                return Some(output);
            }
            let mut next = Some(self.cx.node.poll_step()?);
            self.cx.changed |= Topics::INPUT;
            while let Some(output) = next {
                self.history.on_step_output(&self.cx, &output);
                self.resources
                    .on_step_output(&mut self.cx, &mut self.secrets, output);
                next = self.cx.node.poll_step();
            }
        }
    }
}
