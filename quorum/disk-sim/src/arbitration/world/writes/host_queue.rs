//! A host's multipath, which queues writes while no path works, and then sends them on any that
//! does. It knows nothing of registrations, and does not care whether their process still runs.

use super::{Content, Step, World};
use crate::san::writes_wait_until;

impl World {
    /// Keeps a write in its host if it cannot be sent now, and returns whether it does.
    pub(super) fn queue_in_host(&mut self, token: u64) -> bool {
        let Some(write) = self.writes.in_flight.get(&token) else {
            return false;
        };
        let node = &self.nodes[self.index_of(write.node)];
        let own = node.nexuses.iter().position(|nexus| *nexus == write.nexus);
        // The log sends its writes on one path itself.
        let paths = match own {
            Some(path) if write.content == Content::Late => path..path + 1,
            Some(_) | None => 0..node.links.len(),
        };
        if let Some(until) = writes_wait_until(&self.array, &node.links[paths.clone()], self.now) {
            self.queue.put(until, Step::WriteArrives { token });
            return true;
        }
        let mut candidates = own.into_iter().chain(paths);
        let path = candidates.find(|path| node.links[*path].works(self.now));
        if let (Some(path), Some(write)) = (path, self.writes.in_flight.get_mut(&token)) {
            write.nexus = node.nexuses[path];
        }
        false
    }

    fn tokens_of_host(&self, number: u8) -> impl Iterator<Item = u64> {
        let all = self.writes.in_flight.iter();
        all.filter_map(move |(token, write)| (write.node == number).then_some(*token))
    }

    /// Returns whether a host has writes in flight, of whichever process.
    pub(in crate::arbitration::world) fn has_writes_from(&self, number: u8) -> bool {
        self.tokens_of_host(number).next().is_some()
    }

    /// Discards a host's writes, as its reboot does.
    pub(in crate::arbitration::world) fn drop_writes_from(&mut self, number: u8) {
        self.drop_writes(self.tokens_of_host(number).collect());
    }
}
