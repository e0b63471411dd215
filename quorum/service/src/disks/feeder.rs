//! Shows the arbiters that the node's thread runs, and passes their proofs to the node.
//!
//! A proof of ownership is read like a clock, at the start of each turn of the loop. It wakes
//! nobody, because an owner has a turn for each heartbeat, and leases are granted only then.

use super::Disks;
use crate::base::schedule::{Part, Wait};
use crate::base::{Context, clock};
use quorum_arbiter::host::now;
use quorum_core::disks::manager::SlotEvent;

pub(crate) struct Feeder;

impl Part for Feeder {
    type Uses<'a> = &'a mut Disks;

    fn handle(&mut self, cx: &mut Context, disks: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        let marks = cx.node.key_marks(at);
        for (slot, one) in &mut disks.slots {
            one.contender.feed_with(marks);
            if let Some(round) = one.take_new_clean_round() {
                let proof = SlotEvent::Proved(round);
                disks
                    .custody
                    .on_slot_event(&mut cx.node, clock(), *slot, proof);
            }
        }
        wait.until([at + disks.seat.feed_interval()]);
    }
}
