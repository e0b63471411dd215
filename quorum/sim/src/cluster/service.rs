//! Executes a node's outputs, and models the connections between hosts.

use super::World;
use super::checkers::Checkers;
use super::step::Step;
use super::world::Link;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::{Body, MembershipEvent, Packet, Suspicion};
use quorum_core::node::{Answer, DiskOrder, Event, Message, Output};
use quorum_core::update::ReplicationMessage;
use std::time::Duration;

impl World {
    pub(super) fn execute_node_output(&mut self, number: u8, output: Output) {
        match output {
            Output::Datagram(to, datagram) => self.send_packet(number, to.0, &datagram.into()),
            Output::Packet(to, packet) => self.send_packet(number, to.0, &packet),
            Output::Message(to, message) => self.send_message(number, &to, &message),
            Output::Disk(DiskOrder::StandInLine) => self.count("stands in line"),
            Output::Disk(DiskOrder::Contend) => {
                self.count("contends");
                Checkers::check_contender(self, number);
            }
            Output::Disk(_) => {}
            Output::Power(output) => self.execute_power_output(number, *output),
            Output::Monitor(order) => {
                self.check_order_steps(number, &order);
                self.send_monitor_order(number, order);
            }
            Output::Answer { ticket, answer } => {
                if !matches!(answer, Answer::Unknown { .. })
                    && let Some(ticket) = self.operators_ticket(number, ticket)
                {
                    Checkers::check_answer(self, number, ticket, &answer);
                    self.on_request_answered(ticket, &answer);
                }
            }
            Output::Everywhere { position, .. } => {
                self.count("everywhere");
                self.trace(number, || format!("hears that {position} is everywhere"));
                // Ignore a record that the disk has since lost.
                if self.truth.database.knows(position) {
                    self.checkers.everywhere = self.checkers.everywhere.max(position);
                    Checkers::check_all_reads(self);
                }
            }
            Output::SetAside(aside) => {
                self.count("copy set aside");
                self.checkers.set_aside.insert(number);
                self.host(number).is_visibly_corrupt = false;
                self.trace(number, || format!("sets a copy aside: {:?}", aside.why));
                self.host(number).discarded.push(*aside);
            }
            Output::Event(event) => {
                self.count(event_name(&event));
                self.trace(number, || format!("{event:?}"));
                if let Event::Membership(MembershipEvent::Suspected { owner, why }) = event
                    && let (Some(owner), Suspicion::Silent) = (owner, why)
                {
                    Checkers::check_suspicion(self, number, owner.0);
                }
            }
            Output::HealthCheck(output) => self.execute_check_output(number, *output),
            other @ Output::Log(_) => self.trace(number, || format!("{other:?}")),
        }
    }

    fn send_packet(&mut self, from: u8, to: u8, packet: &Packet) {
        self.datagrams += 1;
        self.host(from).packets += 1;
        self.host(from).epoch = packet.datagram.epoch;
        self.host(from).silence.note_sent(&packet.datagram);
        let mut packet = *packet;
        let is_promise = matches!(packet.datagram.body, Body::Promise(_));
        if !is_promise && self.promises_only.contains(&(from, to)) {
            let Some(promise) = packet.enclosed_promise() else {
                return;
            };
            packet = promise.into();
        }
        if self.mesh_hosts.contains(&to) {
            packet = packet.datagram.into();
        }
        for at in self.network.send(&mut self.rng, self.now, from, to) {
            let after = at.saturating_since(self.now);
            self.schedule(after, Step::Datagram(from, to, Box::new(packet)));
        }
    }

    fn send_message(&mut self, from: u8, to: &[NodeNumber], message: &Message) {
        if let Some(bytes) = &mut self.message_bytes {
            *bytes += message.to_bytes().len() * to.len();
        }
        for to in to {
            self.messages += 1;
            if matches!(
                message,
                Message::Replication(ReplicationMessage::Snapshot(_))
            ) {
                self.count("snapshot sent");
            }
            let link = self.link(from, to.0);
            if !link.up {
                continue;
            }
            if self.is_blocked(from, to.0) {
                self.link_mut(from, to.0).broken = true;
                continue;
            }
            match self.network.stream(&mut self.rng, self.now, from, to.0) {
                Some(at) => {
                    let after = at.saturating_since(self.now);
                    let step = Step::Message(from, to.0, link.number, message.clone());
                    self.schedule(after, step);
                }
                None => self.link_mut(from, to.0).broken = true,
            }
        }
    }

    /// Blocks a host's replication port. As with QUIC, its connections close when they time out.
    pub(super) fn block_replication_port(&mut self, host: u8) {
        const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
        self.blocked.insert(host);
        let others = self.hosts.keys().copied().filter(|other| *other != host);
        for other in others.collect::<Vec<_>>() {
            self.schedule(IDLE_TIMEOUT, Step::Relink(host, other));
        }
    }

    fn is_blocked(&self, one: u8, other: u8) -> bool {
        self.blocked.contains(&one) || self.blocked.contains(&other)
    }

    pub(super) fn link(&self, one: u8, other: u8) -> Link {
        let pair = (one.min(other), one.max(other));
        self.links.get(&pair).copied().unwrap_or_default()
    }

    fn link_mut(&mut self, one: u8, other: u8) -> &mut Link {
        self.links
            .entry((one.min(other), one.max(other)))
            .or_default()
    }

    /// Schedules an update of the connection between two hosts, after a random detection delay.
    pub(super) fn schedule_link_update(&mut self, one: u8, other: u8) {
        let after = Duration::from_millis(1 + self.rng.below(200));
        self.schedule(after, Step::Relink(one, other));
    }

    /// Schedules an update of all connections after a network change.
    pub(super) fn schedule_all_link_updates(&mut self) {
        let all: Vec<u8> = self.hosts.keys().copied().collect();
        for (index, one) in all.iter().enumerate() {
            for other in &all[index + 1..] {
                self.schedule_link_update(*one, *other);
            }
        }
    }

    /// Updates the connection between two hosts. It is up while both services can reach each other.
    /// Re-establishes a connection that has lost data.
    pub(super) fn update_link(&mut self, one: u8, other: u8) {
        let passes = self.network.connects(one, other);
        let there = |number: u8| self.hosts[&number].node.is_some();
        let is_connected = passes && !self.is_blocked(one, other) && there(one) && there(other);
        let link = self.link_mut(one, other);
        if link.up && (!is_connected || link.broken) {
            link.up = false;
            self.report_connection(one, other, false);
        }
        let link = self.link_mut(one, other);
        if is_connected && !link.up {
            *link = Link {
                up: true,
                broken: false,
                number: link.number + 1,
            };
            self.network.connect(one, other);
            self.report_connection(one, other, true);
        }
    }

    fn report_connection(&mut self, one: u8, other: u8, up: bool) {
        for (number, other) in [(one, other), (other, one)] {
            self.schedule(Duration::ZERO, Step::Link(number, other, up));
        }
    }
}

fn event_name(event: &Event) -> &'static str {
    match event {
        Event::Membership(event) => match event {
            MembershipEvent::Regroup(_) => "regroup",
            MembershipEvent::Suspected { .. } => "owner suspected",
            MembershipEvent::Lost { .. } => "member lost",
            MembershipEvent::Joined { .. } => "member joined",
        },
        Event::Found(quorum_core::update::Found::Restored { .. }) => "lost records restored",
        Event::Found(_) => "copies differ",
        Event::Orders { .. } => "epoch",
        Event::GivesWayToMajority { .. } => "gives way to a majority",
        Event::GivesWayToWork { .. } => "gives way to work",
        Event::GaveWayInVain => "gave way in vain",
        Event::TermEnded { .. } => "term ended",
        Event::Unreadable { .. } => "unreadable message",
        _ => "other",
    }
}
