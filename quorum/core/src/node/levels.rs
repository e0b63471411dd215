//! The [protocol levels](crate::level) of the other nodes' programs.

use super::{Node, Now};
use crate::Instant;
use crate::change::{Verb, code};
use crate::database::Refusal;
use crate::ids::NodeNumber;
use crate::level::Level;
use crate::membership::Role;
use crate::membership::{Datagram, Packet};

impl Node {
    /// Handles a datagram from a program with the given protocol level. If the sender's level is
    /// below the cluster's, the level is recorded and the datagram is otherwise ignored.
    pub(crate) fn datagram_at_level(
        &mut self,
        now: Now,
        from: NodeNumber,
        datagram: &Datagram,
        level: Level,
    ) {
        self.on_packet(now, from, &Packet::from(*datagram), level);
    }

    /// Like [`Self::datagram_at_level`], for a datagram that may have a trailer.
    pub fn on_packet(&mut self, now: Now, from: NodeNumber, packet: &Packet, level: Level) {
        if packet.datagram.cluster == self.cluster {
            self.levels.insert(from, level);
        }
        if level >= Level::new(self.views().cluster.level).max(Level::OLDEST) {
            let epochs = self.local_replica.replica().database().epochs();
            self.membership.set_last_epoch(epochs.last());
            self.membership.on_packet(now.at, from, packet);
            self.track_backlog(now, from);
            self.request_unread_report(from);
        }
        // Also scrub memory here. The owner's heartbeats wake a member, so the member's own timer
        // may never fire.
        self.scrub_memory(now);
        self.propagate_outputs(now);
    }

    /// Returns the level that `node` last reported, or `None` if this service has received nothing
    /// from it.
    #[must_use]
    pub fn level_of(&self, node: NodeNumber) -> Option<Level> {
        if node == self.me {
            return Some(Level::NEWEST);
        }
        self.levels.get(&node).copied()
    }

    /// Returns a node which shows that the cluster still runs below [`Level::OLDEST`]: its program is
    /// older than that, or it is an owner that has not migrated the database. The service must then
    /// stop, because the migration cannot be undone.
    #[must_use]
    pub fn node_of_earlier_cluster(&self, now: Instant) -> Option<NodeNumber> {
        if !self.views().needs_migration() || self.term.is_some() {
            return None;
        }
        // A lease allows acting only once the replica has caught up with its grant.
        let is_current = self.lease().acts(now);
        let is_owner = |owner| is_current && self.role(now) == Role::Member { owner };
        let mut peers = self.levels.iter();
        let found = peers.find(|(node, level)| {
            **level < Level::OLDEST || **level == Level::OLDEST && is_owner(**node)
        });
        found.map(|(node, _)| *node)
    }

    /// Returns a refusal if the change raises the protocol level while some node is not a member or
    /// does not support the new level. The check uses the newest database, so it includes nodes
    /// that are still being admitted.
    pub(super) fn level_refusal(&mut self, verb: &Verb) -> Option<Refusal> {
        let Verb::RaiseLevel { level } = *verb else {
            return None;
        };
        let views = self.local_replica.ordering()?.newest().views().clone();
        if views.cluster.has_level(level) {
            return None;
        }
        let others = views.nodes.values();
        let mut others = others.filter(|node| node.number != self.me && !node.evicted);
        let text = others.find_map(|node| {
            let (name, mut peers) = (&node.name, self.membership.others());
            if !peers.any(|peer| peer.node == node.number && peer.member) {
                return Some(format!(
                    "{name} is offline, so its version is unknown. Start it, or evict it"
                ));
            }
            (self.level_of(node.number) < Some(level))
                .then(|| format!("{name} runs an older qctl. Upgrade it first"))
        })?;
        let code = code::REFUSED;
        Some(Refusal::new(code, text))
    }
}
