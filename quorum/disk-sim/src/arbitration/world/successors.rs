//! Hand-overs to a named node, as `qctl disk hand-over --to` asks for them.

use super::World;
use crate::arbitration::node::Belief;
use crate::arbitration::turns::Turn;
use crate::rng::Rng;
use quorum_protocol::arbitration::{KeyParts, NodeNumber, ParkedMark, Request, Stage, is_mark_for};
use scsi::reservation::{Key, Verb};
use std::collections::BTreeMap;

/// How many owners per thousand name a successor when they are stopped, in a world that does so.
const NAMING_OWNERS_PER_MILLE: u64 = 800;

/// The successors of a world's terms.
#[derive(Default)]
pub(super) struct Successors {
    /// The source of random successors, if this world has them.
    rng: Option<Rng>,
    /// The successor that the mark of each term's key names.
    by_key: BTreeMap<Key, NodeNumber>,
}

impl World {
    /// Makes owners name successors, and most challengers announce their withdrawal.
    pub(crate) fn draw_successors_from(&mut self, mut rng: Rng) {
        for node in &mut self.nodes {
            node.program.announces_withdrawal = rng.chance(800);
        }
        self.successors.rng = Some(rng);
    }

    /// Lets an owner that is about to stop name any other node, whether or not that is alive.
    pub(super) fn maybe_name_successor(&mut self, index: usize) {
        let owner = &self.nodes[index];
        let numbers = self.nodes.iter().map(|node| node.config.node);
        let others: Vec<_> = numbers.filter(|node| *node != owner.config.node).collect();
        if let Some(rng) = &mut self.successors.rng
            && owner.belief == Belief::Owner
            && !others.is_empty()
            && rng.chance(NAMING_OWNERS_PER_MILLE)
        {
            let successor = rng.pick(&others);
            self.name_successor(owner.number, successor);
        }
    }

    /// Names the node that should get the disk when the node `number` gives it up.
    pub(crate) fn name_successor(&mut self, number: u8, successor: NodeNumber) {
        let index = self.index_of(number);
        let named = self.nodes[index].key.map(|key| (key, successor));
        self.successors.by_key.extend(named);
        self.request(index, Request::NameSuccessor(successor));
    }

    /// Returns whether a node's last term has named a successor.
    pub(crate) fn has_successor(&self, number: u8) -> bool {
        self.successor_of(self.index_of(number)).is_some()
    }

    pub(super) fn successor_of(&self, index: usize) -> Option<NodeNumber> {
        self.successors.by_key.get(&self.nodes[index].key?).copied()
    }

    /// Counts the keys that a former owner removes.
    pub(super) fn watch_successor_wait(&mut self, stage: Stage, verb: &Verb) {
        let node_of = |key| Some(KeyParts::attribute(key)?.node);
        if let (Stage::Leaving, Verb::Preempt { key, victim, .. }) = (stage, verb)
            && victim.and_then(node_of) != node_of(*key)
        {
            self.counts.count_turn(Turn::RivalKeptOut);
        }
    }

    /// Returns whether a node's log reader passes this mark on.
    pub(super) fn accepts_mark(&self, index: usize, mark: ParkedMark) -> bool {
        let successor = self.successors.by_key.get(&mark.holder).copied();
        is_mark_for(self.nodes[index].config.node, successor)
    }
}
