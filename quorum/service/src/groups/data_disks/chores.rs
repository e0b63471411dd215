//! Keeps the records in step with this node, and releases the disks that are its to release.

use super::shared::Shared;
use super::{DiskEvent, awaits_only_release, paths, warn};
use crate::base::Context;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::{
    Chore, Holder, NodeId, Outages, Reach, Record, Update, chores, is_release_due, records,
    records_of, watches,
};
use quorum_core::ids::Position;
use quorum_core::resource::StorageAccess;
use quorum_core::views::Node;
use quorum_resources::kinds::GroupFence;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

/// Time after which a change that has had no effect is requested again.
pub(super) const RESEND_INTERVAL: Duration = Duration::from_secs(2);

/// Time after which a release is repeated.
const RELEASE_INTERVAL: Duration = Duration::from_secs(30);

/// Limits the size of a change. The remaining disks follow in the next one.
const DISKS_PER_CHANGE_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Chores {
    /// The disks without a path, once that is known.
    pub(super) lost: Option<BTreeMap<String, Reach>>,
    is_watching: bool,
    outages: Outages,
    queued: Vec<Update>,
    sent_at: HashMap<Update, Instant>,
    /// When each recent release ended, by WWID and assignment.
    released_at: BTreeMap<(String, Position), Instant>,
    /// The assignment whose failed release has been logged, by WWID.
    warned: BTreeMap<String, Position>,
}

impl Chores {
    pub(super) fn request(&mut self, update: Update) {
        self.queued.push(update);
    }

    pub(super) fn on_released(
        &mut self,
        cx: &Context,
        wwid: String,
        at: Position,
        outcome: Result<(), String>,
    ) {
        self.released_at.insert((wwid.clone(), at), now());
        match outcome {
            Ok(()) => self.request(Update::Released(wwid, at)),
            Err(why) => {
                if self.warned.insert(wwid.clone(), at) != Some(at) {
                    warn(cx, format!("cannot release {wwid} yet: {why}"));
                }
            }
        }
    }

    /// Returns the changes to request.
    pub(super) fn poll(&mut self, cx: &Context, shared: &Arc<Shared>) -> Vec<Update> {
        let mut due = Vec::new();
        if records(cx.node.views()).next().is_some() {
            self.is_watching = self.is_watching || paths::watch(Arc::clone(shared)).is_ok();
            if let Some(me) = own_node(cx).filter(|_| now() < cx.node.lease().acts_until) {
                due = self.advance(cx, shared, me);
                due.extend(self.path_changes(cx, me));
            } else {
                self.outages = Outages::default();
            }
        }
        due.extend(super::mounts::first_mounts(cx));
        self.sent_at.retain(|_, at| now() < *at + RESEND_INTERVAL);
        due.retain(|update| !self.sent_at.contains_key(update));
        self.sent_at
            .extend(due.iter().map(|update| (update.clone(), now())));
        due.append(&mut self.queued);
        due
    }

    fn advance(&mut self, cx: &Context, shared: &Arc<Shared>, me: &Node) -> Vec<Update> {
        self.released_at
            .retain(|_, at| now() < *at + RELEASE_INTERVAL);
        let members = cx.members();
        let is_member = |node: &Node| node.number == cx.me || members.contains(&node.number);
        let mut state = shared.state();
        let held = state
            .runs
            .values()
            .flat_map(|run| run.holdings.disks.values());
        let tokens = BTreeSet::from_iter(held.map(|held| held.token));
        let may_write = |record: &Record, holder: &Holder| {
            // Someone may have deleted the stored holdings of a group that is still running.
            let is_tracked = state
                .runs
                .get(&record.group)
                .is_some_and(|run| !run.holdings.is_legacy);
            let access = || {
                cx.node
                    .storage_access(now(), &record.group, holder.assignment)
            };
            let is_torn_down = || {
                !state.runs.contains_key(&record.group)
                    && awaits_only_release(cx, &record.group, holder.assignment)
            };
            tokens.contains(&holder.token)
                || !is_tracked && access() != StorageAccess::Ended && !is_torn_down()
        };
        let mut due = Vec::new();
        for chore in chores(cx.node.views(), me, is_member, may_write) {
            match chore {
                Chore::Log(update) => due.push(update),
                Chore::Release(record) => {
                    let wwid = &record.disk.wwid;
                    let is_recent = self
                        .released_at
                        .contains_key(&(wwid.clone(), record.assignment));
                    let is_due = !is_recent
                        && record.reach(me) == Reach::Present
                        && !state.releasing.contains(wwid);
                    if is_due && start_release(shared, record).is_ok() {
                        state.releasing.insert(wwid.clone());
                    }
                }
            }
        }
        due
    }

    /// Returns one change for each new state, because a node usually loses many disks at once.
    fn path_changes(&mut self, cx: &Context, me: &Node) -> Vec<Update> {
        let (views, mut changed) = (cx.node.views(), HashMap::<_, Vec<_>>::new());
        let Some(lost) = &self.lost else {
            return Vec::new();
        };
        let members = cx.members();
        let others = views.nodes.values();
        let others = Vec::from_iter(others.filter(|node| members.contains(&node.number)));
        for record in records(views) {
            let reach = lost
                .get(&record.disk.wwid)
                .filter(|_| watches(views, record, me));
            let own = *reach.unwrap_or(&Reach::Present);
            let reach = self
                .outages
                .reach_to_report(now(), views, record, own, &others);
            if reach != record.reach(me) {
                changed
                    .entry(reach)
                    .or_default()
                    .push(record.disk.wwid.clone());
            }
        }
        let updates = changed.into_iter().map(|(reach, mut wwids)| {
            wwids.truncate(DISKS_PER_CHANGE_MAX);
            Update::Reach(wwids, NodeId::of(me), reach)
        });
        updates.collect()
    }
}

fn start_release(shared: &Arc<Shared>, record: &Record) -> std::io::Result<()> {
    let (shared, record) = (Arc::clone(shared), record.clone());
    let release = move || {
        let owner = (record.group.as_str(), record.assignment);
        let fence = GroupFence::new(&shared.cluster, owner, &record.disk, Some(&record));
        let outcome = fence.release().map_err(|why| why.0);
        shared.send(DiskEvent::Released(
            record.disk.wwid,
            record.assignment,
            outcome,
        ));
    };
    Builder::new()
        .name("release".into())
        .spawn(release)
        .map(drop)
}

/// Returns whether a disk of the stopped group is about to be released.
pub(super) fn is_releasing(cx: &Context, group: &str) -> bool {
    let (views, me) = (cx.node.views(), own_node(cx));
    records_of(views, group).any(|record| {
        is_release_due(views, record) && me.is_some_and(|me| record.reach(me) == Reach::Present)
            || record
                .holders
                .iter()
                .any(|one| me.is_some_and(|me| one.node == NodeId::of(me)))
    })
}

fn own_node(cx: &Context) -> Option<&Node> {
    cx.node.views().nodes.get(cx.node.name_of(cx.me)?)
}
