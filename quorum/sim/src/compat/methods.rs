//! The method names of version 0.1.2.

use super::forward::forward;
use crate::arbitration::checkers::acknowledged::Acknowledged;
use crate::arbitration::checkers::deposed_writes::DeposedWrites;
use crate::arbitration::checkers::earlier_owners::EarlierOwners;
use crate::arbitration::checkers::live_owner::LiveOwner;
use crate::arbitration::checkers::one_owner::OneOwner;
use crate::arbitration::checkers::takes::ObservedCommands;
use crate::arbitration::checkers::{Checkers, NodeNo, Property};
use crate::arbitration::disk::{Disk, Nexus};
use crate::arbitration::faults::FaultKind;
use crate::arbitration::node::Node;
use crate::arbitration::world::TimelineDetail;
use crate::arbitration::{exhaustive, world};
use crate::clock::Clock;
use crate::host::Host;
use quorum_core::arbitration::Config;
use quorum_core::{Instant, Machine};
use scsi::reservation::Key;
use std::collections::VecDeque;
use std::time::Duration;

forward! {
    impl Acknowledged {
        fn forgotten(&mut self, token: u64) = on_record_abandoned;
    }
    impl DeposedWrites {
        fn held(&mut self, barrier: bool, reserved_at: Option<Instant>) = on_disk_held;
        fn decided(&mut self, token: u64, term: u64) = on_write_issued;
        fn revived(&mut self, term: u64) -> bool = on_deposed_owner_reserved;
        fn let_in(&mut self, token: u64) = on_stale_register;
        fn gone(&mut self, token: u64) = on_write_dropped;
    }
    impl EarlierOwners {
        fn told(&self, node: NodeNo, until: Instant) -> Result<(), String> = check_no_proof_after;
    }
    impl LiveOwner {
        fn trouble(&mut self, now: Instant, node: NodeNo) = on_node_fault;
        fn lost_the_disk(&self, now: Instant, node: NodeNo, how: &str) -> Result<(), String>
            = check_loss_is_excused;
    }
    impl Checkers {
        fn hold(&mut self, property: Property, found: Result<(), String>) = record_if_violated;
    }
    impl OneOwner {
        fn told_owner(&mut self, now: Instant, node: NodeNo, until: Instant, fresh: bool)
            -> Result<(), String> = on_ownership_reported;
    }
    impl ObservedCommands {
        fn waits(&mut self, now: Instant) -> Result<(), String> = on_wait_started;
        fn registers(&self, config: &Config) -> Result<(), String> = check_first_register;
        fn takes(&self, config: &Config, now: Instant, key: Key, victim: Option<Key>)
            -> Result<(), String> = check_take;
        fn takes_again(&self) -> Result<(), String> = check_retake_start;
        fn taken_again(&mut self, config: &Config) -> Result<(), String> = check_completed_retake;
        fn reserves(&self, config: &Config, now: Instant) -> Result<(), String> = check_reserve;
    }
    impl Disk {
        fn eat_attentions(&mut self, nexus: Nexus) = drain_attentions;
    }
    impl exhaustive::World {
        fn under_way(&self) -> Vec<String> = describe_in_flight;
    }
    impl world::World {
        fn release_behind(&mut self, number: u8) = release_externally;
        fn eat_for(&mut self, number: u8, span: Duration) = consume_attentions_for;
        fn befell(&mut self, kind: FaultKind, node: u8) = record_fault;
        fn told(&self) -> String = timeline_tail;
        const fn tell(&mut self, tells: TimelineDetail) = set_timeline_detail;
        fn believers(&self) -> impl Iterator<Item = &Node> = nodes_claiming_ownership;
        fn stand_still_for(&mut self, number: u8, span: Duration) = freeze_for;
    }
    impl Clock {
        fn shows(&self, world: Instant) -> Instant = to_local_time;
        fn when(&self, shown: Instant) -> Instant = to_world_time;
    }
}

// The table cannot express generic parameters.

#[doc(hidden)]
impl<M: Machine> Host<M> {
    pub fn stand_still(&mut self, now: Instant) -> u32 {
        self.pause_and_stop_clock(now)
    }

    pub fn go_on(&mut self, now: Instant) -> VecDeque<M::Input> {
        self.resume_process(now)
    }
}
