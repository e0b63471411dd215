//! Runs a second copy of a node for a while.
//!
//! The twin is an arbiter with the node's number and without its lineage, like the service of a
//! clone that reaches the disk but no peer. It defends a disk that it wins, and runs no group.

use super::World;
use super::arbiter::Arbiter;
use super::checkers::old_writes;
use super::disk_commands::Client;
use super::step::Step;
use quorum_core::Instant;
use quorum_core::arbitration::{Event, Lineage, Message, Order, Request};
use quorum_disk_sim::san::Visitor;
use std::time::Duration;

pub(super) struct Twin {
    arbiter: Arbiter,
    client: Client,
    dies_at: Instant,
    /// The world time of its next scheduled wake-up.
    wakes_at: Instant,
}

impl World {
    /// Starts a twin of a node, in place of any other twin.
    pub(super) fn start_twin(&mut self, number: u8, kind: Visitor, dies_at: Instant) {
        let disk = self.quorum_disk();
        let Ok(paths) = self.open_paths(number, disk) else {
            return;
        };
        let host = (Lineage::default(), false);
        let setup = self.service_setup((number, disk), &paths, host, (false, false));
        self.tokens += 1;
        let arbiter = Arbiter::new(self.tokens, setup, paths, self.local_time(number));
        self.san.has_had_twin = true;
        self.san.twin = Some(Box::new(Twin {
            client: Client::of(number, disk, &arbiter, Some(kind)),
            arbiter,
            dies_at,
            wakes_at: self.now,
        }));
        self.run_twin(self.tokens, None);
    }

    /// Wakes the twin whose arbiter has this id.
    pub(super) fn run_twin(&mut self, id: u64, message: Option<Message>) {
        let twin = self.san.twin.take_if(|twin| twin.arbiter.id == id);
        let Some(mut twin) = twin.filter(|twin| self.now < twin.dies_at) else {
            return;
        };
        let (client, number) = (twin.client, twin.client.number);
        let (now, clock) = (self.local_time(number), self.hosts[&number].clock);
        let fed = Message::Request(Request::Fed(now));
        twin.arbiter.receive(now, fed);
        for order in twin.arbiter.run(now, message) {
            if let Order::Report(Event::Stopped(why)) = order {
                return self.trace(number, || format!("its twin stops: {why:?}"));
            }
            if let Order::Report(Event::Held { key, .. }) = order {
                self.count("twin holds the disk");
                self.trace(number, || "its twin holds the disk".into());
                old_writes::note_holder(self, client, key);
            }
            self.serve_arbiter(client, order);
        }
        if let Some(due) = twin.arbiter.next_deadline() {
            let at = clock
                .to_world_time(due)
                .max(self.now + Duration::from_micros(100));
            if twin.wakes_at <= self.now || at < twin.wakes_at {
                twin.wakes_at = at;
                self.schedule(at.saturating_since(self.now), Step::Twin(id, None));
            }
        }
        self.san.twin = Some(twin);
    }
}
