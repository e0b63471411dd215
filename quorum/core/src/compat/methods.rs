//! The method names of version 0.1.2.

use super::forward::forward;
use crate::arbitration::Event;
use crate::change::Change;
use crate::database::{Database, Effect, Key, Refusal, RequestIdentity, Transaction};
use crate::disks::hosted::Choice;
use crate::disks::manager::{
    ArbiterOrder, Contention, DiskManager, LogState, Replayed, Slot, SlotEvent,
};
use crate::disks::selection::{Disks, NodeView};
use crate::ids::{NodeNumber, Position};
use crate::membership::{Datagram, DiskStatusUpdate, LeaseTable, Membership, NodeStanding};
use crate::node::{NodeSnapshot, Now, Request};
use crate::placement::{Order, Seen};
use crate::resource::{Found, LocalAssignments, News, Report, Runner};
use crate::tenancy::TermLogIndex;
use crate::update::{
    Claimed, DatabaseReplica, LeaseExpiries, Opened, Opening, Ordering, Record, SetAsideReplica,
};
use crate::views::{Cluster, Copies, DiskPlace, DiskSet, Group, Views};
use crate::{Instant, SharedMap, node, views};
use qlog::{Recovered, Storage};
use std::collections::{BTreeMap, BTreeSet};

forward! {
    impl Change {
        fn is_an_applications(&self) -> bool = is_application_change;
        fn goes_by(&self, views: &Views) -> BTreeSet<String> = groups_to_observe;
        fn judge(&self, newest: &Database, seen: &Seen, position: Position)
            -> Result<Vec<Effect>, Refusal> = validate;
    }
    impl Key {
        fn is_an_applications(key: &str) -> bool = is_application_change;
    }
    impl Database {
        fn picture(&self) -> Self = reader_snapshot;
        fn go_wrong(&mut self, key: &Key, noticed: bool) = inject_corruption;
    }
    impl Choice {
        fn is_the_owners(&self) -> bool = is_chosen_by_owner;
    }
    impl Contention {
        fn order(&mut self, order: ArbiterOrder) = handle_order;
        fn has_not_started(&mut self, now: Instant, why: String) = on_start_failed;
        fn hear(&mut self, event: &Event) = on_arbiter_event;
        fn is_gone(&mut self, now: Instant) = on_arbiter_exited;
    }
    impl DiskManager {
        fn give_disks_up(&mut self, node: &mut node::Node, now: Now, asked_after: u64)
            -> Option<u64> = give_up_disks;
        const fn has_given_disks_up(&self) -> bool = has_given_up_disks;
        fn do_without_disk(&mut self, node: &mut node::Node, now: Now) -> Option<Slot>
            = continue_without_disk;
        fn disk_is_silent(&mut self, asked: Instant) = on_disk_unreachable;
        fn disk_is_back(&mut self, node: &mut node::Node, now: Now) = on_disk_return;
        fn hear(&mut self, node: &mut node::Node, now: Now, slot: Slot, news: SlotEvent)
            = on_slot_event;
    }
    impl Disks {
        fn counted(&self, proof: Instant, before: Instant) -> Option<Instant> = proof_to_report;
    }
    impl Datagram {
        const fn turn(&self) -> Option<u64> = heartbeat_number;
    }
    impl LeaseTable {
        fn runs_end(&self, node: NodeNumber) -> Instant = run_lease_expiry;
        fn acts_end(&self, node: NodeNumber) -> Instant = act_lease_expiry;
    }
    impl Membership {
        fn nodes(&mut self, now: Instant, nodes: &BTreeMap<NodeNumber, NodeStanding>) = set_nodes;
        fn disk(&mut self, now: Instant, update: DiskStatusUpdate) = on_disk_update;
        fn ordering(&mut self, now: Instant, position: Position) = on_epoch_started;
        fn begun(&mut self, position: Position) = on_transaction_begun;
        fn book(&self) -> Option<&LeaseTable> = lease_table;
        const fn heir(&mut self, heir: Option<NodeNumber>) = set_handover_target;
        const fn gives_way(&mut self) = record_yield_intent;
    }
    impl Request {
        fn asked(&self) -> RequestIdentity = id_with_checksum;
    }
    impl node::Node {
        fn go_wrong(&mut self, key: &Key, noticed: bool) = inject_corruption;
        fn freezer(&mut self, now: Now, has_freezer: bool) = set_has_freezer;
        fn found_some(&mut self, now: Now, found: Vec<Found>) = on_partial_inventory;
        fn found(&mut self, now: Now, found: Vec<Found>) = on_final_inventory;
        fn unfit(&mut self, now: Now, groups: BTreeMap<String, String>) = set_unfit_groups;
        fn news(&mut self, now: Now, news: News) = on_monitor_event;
        const fn has_belonged(&self) -> bool = has_been_member;
        fn disk(&mut self, now: Now, news: DiskStatusUpdate) = on_disk_status;
        fn durable(&mut self, now: Now, upto: Position) = on_log_durable;
        fn wants_checkpoint(&mut self, now: Now) = on_checkpoint_request;
        fn picture(&self) -> NodeSnapshot = take_snapshot;
        fn reached(&mut self, now: Now, works: bool) = set_network_working;
        fn is_reached(&self, now: Instant) -> bool = has_stable_network;
        fn hears_nobody_by_itself(&self) -> bool = is_isolated;
        fn challenged(&mut self, now: Now, by_one_that_is_reached: bool) = on_challenger_key;
    }
    impl Order {
        fn names_node(&self) -> Option<&str> = assigned_node;
    }
    impl Seen {
        fn is_over(&self, node: &str) -> bool = is_certainly_stopped;
    }
    impl Runner {
        const fn is_asking(&self) -> bool = is_awaiting_inventory;
        fn found_some(&mut self, now: Instant, found: Vec<Found>) = on_partial_inventory;
        fn found(&mut self, now: Instant, found: Vec<Found>) = on_final_inventory;
        fn named(&mut self, now: Instant, named: LocalAssignments) = set_assignments;
        fn goes_by(&self, node: &str, starts_from: Position) -> bool = matches_node_and_start;
        fn unfit(&mut self, now: Instant, groups: BTreeMap<String, String>) = set_unfit_groups;
        fn news(&mut self, now: Instant, event: News) = on_monitor_event;
        fn bring_up(&mut self, reports: &mut SharedMap<String, Report>) -> bool = refresh_reports;
    }
    impl Ordering {
        fn replayed(&mut self, log: &Database) = on_log_replayed;
        fn knows_same_disk(&mut self, node: NodeNumber, is_same: bool) = set_names_same_disk;
        fn go_wrong(&mut self, key: &Key, noticed: bool) = inject_corruption;
        fn order(&mut self, at_ms: u64, who: &str, reason: String, effects: Vec<Effect>)
            -> Option<Position> = append_automatic_change;
        fn durable(&mut self, now: Instant, upto: Position, leases: &LeaseExpiries)
            = on_log_durable;
        fn full(&mut self, first: Position) = on_log_full;
        fn proved(&mut self, now: Instant, at_ms: u64, round: Instant, until: Instant)
            = on_ownership_proved;
        fn gone(&mut self, node: NodeNumber) = on_disconnected;
    }
    impl Claimed {
        fn gone(&mut self, node: NodeNumber) = on_disconnected;
        fn expects(&self, node: NodeNumber, applied: Position) -> bool = expects_records_from;
    }
    impl Opening {
        fn full(&mut self, first: Position) = on_log_full;
        fn gone(&mut self, node: NodeNumber) = on_disconnected;
        fn durable(self, now: Instant, upto: Position, leases: &LeaseExpiries) -> Opened
            = on_log_durable;
    }
    impl DatabaseReplica {
        fn go_wrong(&mut self, key: &Key, noticed: bool) = inject_corruption;
    }
    impl DiskPlace {
        fn is_told_by(&self, key: &Key) -> bool = is_described_by;
    }
    impl Copies {
        fn names(&self, node: &str) -> bool = is_current_on;
        const fn is_doubted(&self, cluster: &Cluster) -> bool = predates_log_recovery;
    }
    impl DiskSet {
        fn decides(&self, has: impl Fn(&str) -> bool) -> bool = forms_quorum;
        fn counts(&self, wwid: &str) -> bool = is_voter;
        fn aim(&self) -> &[DiskPlace] = target_voters;
        fn may_fail(&self) -> usize = tolerable_failures;
    }
    impl Group {
        fn copy_on(&self) -> Option<&str> = migration_copy_node;
    }
    impl Views {
        fn own(&self, number: NodeNumber, fingerprint: &str) -> Option<&views::Node>
            = node_by_identity;
    }
}

// The table cannot express generic parameters.

#[doc(hidden)]
impl Replayed {
    pub fn seen<S: Storage>(self, log: &Recovered<S>) -> Option<LogState> {
        self.into_log_state(log)
    }
}

#[doc(hidden)]
impl Disks {
    pub fn brought<'a>(&'a self, view: &NodeView<'a>) -> Option<&'a Database> {
        self.state_to_carry_over(view)
    }
}

#[doc(hidden)]
impl<P: Copy> TermLogIndex<P> {
    pub fn takes(&self, transaction: &Transaction) -> bool {
        self.may_append(transaction)
    }

    pub fn has_no_room_for(&mut self, transaction: &Transaction) {
        self.record_no_room_for(transaction);
    }
}

#[doc(hidden)]
impl SetAsideReplica {
    pub fn only_here<'a>(&'a self, database: &'a Database) -> impl Iterator<Item = &'a Record> {
        self.records_missing_from(database)
    }
}

#[doc(hidden)]
impl DiskSet {
    pub fn agreed<T: Ord + Copy>(&self, of: impl Fn(&str) -> Option<T>) -> Option<T> {
        self.highest_on_majority(of)
    }
}
