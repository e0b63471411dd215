//! Changes the timing profile of a running cluster, without an owner or a writable log.
//!
//! A member adds its own lease duration to a grant, and an owner books its own. Nodes with
//! different times therefore disagree about when a lease ends, which is harmless as long as no
//! group changes nodes. Each node keeps a flushed [`Note`], and announces it to the others:
//!
//! ```text
//!   agreed ──all have agreed──► switched ──an owner logs the end──► settled
//!   nothing starts or moves     lease extended, service restarted   normal operation
//! ```
//!
//! A change is *open* until the replica has the record that ends it. A higher change replaces a
//! lower one at any stage, so a change is undone by a change to the old profile.
//!
//! Invariants:
//! * a node whose note is not settled starts no group, and as owner logs only epochs, evictions
//!   and the change itself;
//! * such a node thaws groups only until it announces that it has stopped doing so, and no node
//!   switches before that, so every thaw happens while all nodes have the old times;
//! * no node uses other times or extends its lease before every node has flushed its agreement;
//! * the end is logged only after every lease from before the last switch must have expired;
//! * the times with which the cluster was created stay in its keys and logs, as its identity.

mod guards;
mod note;
mod progress;
mod records;

pub use guards::{Guard, Guards};
pub use note::{Note, Stage};
pub use progress::{Phase, Progress};

use super::{Message, Node, Now, Output};
use crate::ids::{Epoch, NodeNumber};
use crate::level::Level;
use crate::membership::{Lease, WRITE_BACK_DELAY};
use crate::times::{ClusterTimes, Profile};
use crate::views::{ProfileChange, Views};
use crate::{Instant, wire};
use note::Announcement;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long groups may run from the switch, so that they outlast the restart of every service.
const EXTENSION: Duration = Duration::from_secs(30);
/// The time from a flushed switch to the restart, in which the other nodes learn of it.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The interval at which an open change is announced again.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// How long frozen groups may delay the switch once all nodes have agreed. It covers a new owner
/// after an outage, and is bounded because a cluster whose disk is too slow gets none.
const THAW_WAIT: Duration = Duration::from_secs(15);

/// What a node knows about changes of the profile.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct ProfileState {
    guards: Guards,
    /// The profile of this incarnation, unless its times are those of no profile.
    running: Option<Profile>,
    /// The note that binds this node. Other nodes rely only on `stored`.
    note: Option<Note>,
    stored: Option<Note>,
    /// The last announcement of each other node that is not evicted.
    peers: BTreeMap<NodeNumber, Announcement>,
    /// The last announcement that this node sent, and when.
    sent: Option<(Announcement, Instant)>,
    /// Whether this node still thaws groups although it has agreed. It never returns to doing so.
    may_thaw: bool,
    /// Whether this node, while it may thaw, has seen the agreements of all nodes.
    knows_of_all: bool,
    /// Since when only thaws keep the switch waiting.
    awaits_thaws_since: Option<Instant>,
    extended_until: Instant,
    restart_at: Option<Instant>,
    /// Until when the disk may still forget an eviction.
    eviction_cached_until: Instant,
    /// Since when, in this epoch, every node is known to run the times of the change.
    switched_since: Option<(Epoch, ProfileChange, Instant)>,
}

impl ProfileState {
    pub(super) fn new(times: &ClusterTimes) -> Self {
        let has_lease = |one: &Profile| one.cluster_times(times.mode).lease == times.lease;
        Self {
            running: Profile::ALL.into_iter().find(has_lease),
            ..Self::default()
        }
    }

    fn awaits_restart(&self) -> bool {
        self.note
            .is_some_and(|note| Some(note.starts_with) != self.running)
    }
}

/// Returns how long a group may run on after its node's last grant, under any profile and with an
/// extension. A change ends this long after the last node has switched.
#[must_use]
pub fn expiry_wait(times: &ClusterTimes) -> Duration {
    times.with_drift_margin(EXTENSION + longest_lease(times))
}

/// Returns the longest time from a grant to the freeze of a node's groups, under any profile.
fn longest_lease(times: &ClusterTimes) -> Duration {
    let all = Profile::ALL.map(|profile| profile.cluster_times(times.mode));
    let spans = all.iter().map(|one| one.lease + one.freeze_by_signals);
    spans.max().unwrap_or_default()
}

/// What a driver does for a change of the profile.
pub trait ProfileChanges {
    /// Passes the stored note to a node that has just been created with the times of
    /// [`Note::starts_with`].
    fn restore_profile_note(&mut self, now: Now, note: Note);

    /// Begins a change to `profile`, which replaces any open one.
    fn change_profile(&mut self, now: Now, profile: Profile);

    /// Returns the note that the driver must flush, and then pass to
    /// [`Self::on_profile_note_stored`]. The driver writes one note at a time.
    fn profile_note_to_store(&self) -> Option<Note>;

    /// Records that `note` is durable.
    fn on_profile_note_stored(&mut self, now: Now, note: Note);

    /// Returns when the service must restart to use the times of its note.
    fn profile_restart_at(&self) -> Option<Instant>;

    /// Returns the profile whose times this incarnation uses.
    fn running_profile(&self) -> Option<Profile>;

    /// Returns the note for a node that joins now, if the profile has ever changed.
    fn profile_note_for_joiner(&self) -> Option<Note>;

    /// Returns how far a change has got, or `None` if none restricts this node.
    fn profile_progress(&self, now: Instant) -> Option<Progress>;

    /// Returns for how long a recent eviction would keep a change from its switch.
    fn profile_switch_delay(&self, now: Instant) -> Duration;

    /// Replaces the guards, to test that a disabled guard is detected.
    fn set_profile_guards(&mut self, guards: Guards);
}

impl ProfileChanges for Node {
    fn restore_profile_note(&mut self, now: Now, note: Note) {
        (self.profile.note, self.profile.stored) = (Some(note), Some(note));
        self.propagate_outputs(now);
    }

    fn change_profile(&mut self, now: Now, profile: Profile) {
        let noted = self.profile.note.map(|note| note.change);
        let last = noted.max(self.views().cluster.profile_change);
        let number = last.map_or(1, |last| last.number.saturating_add(1));
        self.agree_to(ProfileChange { number, profile });
        self.propagate_outputs(now);
    }

    fn profile_note_to_store(&self) -> Option<Note> {
        let ProfileState { note, stored, .. } = self.profile;
        note.filter(|_| note != stored)
    }

    fn on_profile_note_stored(&mut self, now: Now, note: Note) {
        self.profile.stored = Some(note);
        let differs = Some(note.starts_with) != self.profile.running;
        let at = self.profile.restart_at.unwrap_or(now.at + RESTART_DELAY);
        self.profile.restart_at = differs.then_some(at);
        self.propagate_outputs(now);
    }

    fn profile_restart_at(&self) -> Option<Instant> {
        self.profile.restart_at
    }

    fn running_profile(&self) -> Option<Profile> {
        self.profile.running
    }

    fn profile_note_for_joiner(&self) -> Option<Note> {
        let change = self.views().cluster.profile_change?;
        Some(Note::following(change, Stage::Settled))
    }

    fn profile_progress(&self, now: Instant) -> Option<Progress> {
        self.progress_at(now)
    }

    fn profile_switch_delay(&self, now: Instant) -> Duration {
        self.profile.eviction_cached_until.saturating_since(now)
    }

    fn set_profile_guards(&mut self, guards: Guards) {
        self.profile.guards = guards;
    }
}

impl Node {
    fn obeys(&self, guard: Guard) -> bool {
        self.profile.guards.stands(guard)
    }

    /// Returns the change that this node has noted, if the replica lacks its end.
    fn open_change(&self) -> Option<ProfileChange> {
        let noted = self.profile.note.map(|note| note.change);
        noted.filter(|_| noted > self.views().cluster.profile_change)
    }

    /// Returns whether this node's times, or those of another node, may not be the cluster's.
    fn has_unsettled_profile(&self) -> bool {
        let note = self.profile.note;
        note.is_some_and(|note| note.stage != Stage::Settled) || self.open_change().is_some()
    }

    /// Returns whether a change of the profile keeps this node from what `guard` forbids.
    pub(super) fn profile_forbids(&self, guard: Guard) -> bool {
        self.has_unsettled_profile() && self.obeys(guard)
    }

    /// Returns whether this node is an owner that may fence, mark absences and choose disks.
    pub(super) fn may_change_membership(&self, now: Instant) -> bool {
        self.answers_as_owner(now) && !self.profile_forbids(Guard::MembershipWaits)
    }

    /// Returns the lease of membership, as a change of the profile extends or restricts it.
    pub(super) fn lease_under_profile(&self) -> Lease {
        let mut lease = self.membership.lease();
        lease.runs_until = lease.runs_until.max(self.profile.extended_until);
        if self.profile.awaits_restart() {
            // The owner may already book a shorter lease for reads than this node counts.
            lease.acts_until = Instant::ZERO;
        }
        lease
    }

    /// Returns how much longer than this owner has booked it another node may serve reads.
    pub(super) fn unbooked_read_time(&self) -> Duration {
        if !self.profile_forbids(Guard::LongestReadLeaseCounts) {
            return Duration::ZERO;
        }
        let longest = self.times.with_drift_margin(longest_lease(&self.times));
        longest.saturating_sub(self.times.lease)
    }

    /// Notices an eviction in `views`, which are about to replace the cached ones.
    pub(super) fn track_cached_evictions(&mut self, now: Now, views: &Views) {
        let before = &self.views().nodes;
        let is_gone = |name| !views.nodes.contains_key(name);
        let was_evicted = |name| before.get(name).is_some_and(|node| node.evicted);
        let evicted = views.nodes.values().filter(|node| node.evicted);
        let removed = before.values().filter(|node| is_gone(&node.name));
        if evicted.chain(removed).any(|node| !was_evicted(&node.name)) {
            self.profile.eviction_cached_until = now.at + WRITE_BACK_DELAY;
        }
    }

    /// Handles an announcement. One that cannot be decoded counts as no agreement.
    pub(super) fn on_profile_announcement(&mut self, from: NodeNumber, bytes: &[u8]) {
        match minicbor::decode(bytes) {
            Ok(announcement) => self.profile.peers.insert(from, announcement),
            Err(_) => self.profile.peers.remove(&from),
        };
    }

    /// Advances a change of the profile. The heartbeats call this often enough for its timers.
    pub(super) fn drive_profile(&mut self, now: Now) {
        let cluster = &self.views.views.cluster;
        let (ended, begun) = (cluster.profile_change, cluster.next_profile_change);
        let is_noted = self.profile.note.map(|note| note.change) == ended;
        if is_noted && begun.is_none() && !self.has_unsettled_profile() {
            // Announcements of the change that has ended are of no further use.
            self.profile
                .peers
                .retain(|_, one| Some(one.note.change) > ended);
            if self.profile.peers.is_empty() {
                return;
            }
        }
        let nodes = self.remaining_nodes();
        self.profile.peers.retain(|node, _| nodes.contains(node));
        let announced = self.profile.peers.values().map(|one| one.note.change);
        if let Some(change) = announced.chain(begun).max() {
            self.agree_to(change);
        }
        if let Some(ended) = ended {
            self.follow_ended_change(now.at, ended);
        }
        let Some(change) = self.open_change() else {
            self.profile.switched_since = None;
            return;
        };
        self.stop_thawing_if_ready(now.at, change);
        self.switch_if_agreed(now.at, change);
        self.announce(now.at);
        self.rejoin_after_leaving(now.at);
        self.time_the_switch(now.at, change);
        self.log_profile_change(now, change);
    }

    fn remaining_nodes(&self) -> BTreeSet<NodeNumber> {
        let nodes = self.views().nodes.values().filter(|node| !node.evicted);
        nodes.map(|node| node.number).collect()
    }

    /// Notes `change`, unless this node knows of it or of a higher one.
    fn agree_to(&mut self, change: ProfileChange) {
        let note = self.profile.note;
        let known = note.map(|note| note.change);
        let starts_with = note.map(|note| note.starts_with).or(self.profile.running);
        if Some(change) > known.max(self.views().cluster.profile_change) {
            // A node that has not acted since its start may have been restored, and have lost a
            // note on which the others rely. An older node would switch without waiting.
            self.profile.may_thaw = !self.has_unsettled_profile()
                && self.lease.acts_until > Instant::ZERO
                && self.views().cluster.has_level(Level::SEVEN);
            (self.profile.knows_of_all, self.profile.awaits_thaws_since) = (false, None);
            self.profile.note = Some(Note {
                change,
                stage: Stage::Agreed,
                starts_with: starts_with.unwrap_or(change.profile),
            });
        }
    }

    /// Brings the note up to the change that the log has ended. A node that was restored from a
    /// backup, or evicted, has missed it.
    fn follow_ended_change(&mut self, now: Instant, ended: ProfileChange) {
        let note = self.profile.note;
        let has_times = self.profile.running == Some(ended.profile);
        let stage = match note {
            Some(note) if note.change > ended => return,
            Some(note) if note.change == ended && note.stage != Stage::Agreed => note.stage,
            _ if !self.obeys(Guard::StaleNodeFollows) => return,
            _ if has_times && !self.has_unsettled_profile() => Stage::Settled,
            _ => Stage::Switched,
        };
        let is_settled = has_times && now >= self.own_leases_expire_at();
        let stage = if is_settled { Stage::Settled } else { stage };
        self.profile.note = Some(Note::following(ended, stage));
    }

    /// Returns when the monitors' deadlines from other times have passed. A deadline is never
    /// shortened, so a group that started earlier would inherit them.
    fn own_leases_expire_at(&self) -> Instant {
        if !self.obeys(Guard::OwnLeasesExpire) {
            return Instant::ZERO;
        }
        (self.started + expiry_wait(&self.times)).max(self.profile.extended_until)
    }

    fn own_announcement(&self, now: Instant) -> Option<Announcement> {
        let note = self.profile.stored?;
        Some(Announcement {
            note,
            has_times: self.profile.running == Some(note.change.profile),
            nodes: self.remaining_nodes(),
            has_cached_eviction: now < self.profile.eviction_cached_until,
            may_thaw: self.profile.may_thaw,
            knows_of_all: self.profile.knows_of_all,
        })
    }

    /// Returns the announcements of `change`, including this node's own.
    fn agreements(&self, now: Instant, change: ProfileChange) -> Agreements {
        let mut all = self.profile.peers.clone();
        all.extend(self.own_announcement(now).map(|own| (self.me, own)));
        all.retain(|_, one| one.note.change == change);
        // Any replica may lack an admission, so a node is needed if one of them lists it.
        let mut needed = self.remaining_nodes();
        needed.insert(self.me);
        needed.extend(all.values().flat_map(|one| &one.nodes));
        Agreements { all, needed }
    }

    /// Returns whether this node may thaw groups, although a change keeps it from starting any.
    pub(super) fn thaws_before_switch(&self) -> bool {
        let note = self.profile.note;
        self.profile.may_thaw && note.is_some_and(|note| note.stage == Stage::Agreed)
    }

    /// Lets the switch proceed once it awaits nothing else, and this node's groups are running. A
    /// group that is frozen at the switch stays so until the change ends.
    fn stop_thawing_if_ready(&mut self, now: Instant, change: ProfileChange) {
        if !self.profile.may_thaw {
            return;
        }
        self.profile.knows_of_all = self.is_unanimous(&self.agreements(now, change));
        // The network may have failed during this node's flush. Only a reply shows that it has not.
        let agreements = self.agreements(now, change);
        let mut all = agreements.all.values();
        if self.profile.knows_of_all && all.all(|one| one.knows_of_all || !one.may_thaw) {
            let since = *self.profile.awaits_thaws_since.get_or_insert(now);
            self.profile.may_thaw = now < since + THAW_WAIT && self.runner.awaits_thaw(now);
        }
    }

    fn is_unanimous(&self, agreements: &Agreements) -> bool {
        self.remaining_nodes().contains(&self.me)
            && (agreements.missing().next().is_none() || !self.obeys(Guard::AllAgreeFirst))
            && !(agreements.has_cached_eviction() && self.obeys(Guard::EvictionIsWrittenBack))
    }

    fn switch_if_agreed(&mut self, now: Instant, change: ProfileChange) {
        let ProfileState { note, stored, .. } = self.profile;
        if note != stored || note.is_none_or(|note| note.stage != Stage::Agreed) {
            return;
        }
        let agreements = self.agreements(now, change);
        let is_ready = self.is_unanimous(&agreements) && agreements.thawing().next().is_none();
        if !is_ready && !agreements.has_a_switch() {
            return;
        }
        self.profile.may_thaw = false;
        if self.membership.lease().runs(now) && self.obeys(Guard::LeaseIsExtended) {
            self.profile.extended_until = now + EXTENSION;
        }
        self.profile.note = Some(Note::following(change, Stage::Switched));
    }

    /// Schedules the restart of a node that has left, and whose replica therefore stays behind.
    fn rejoin_after_leaving(&mut self, now: Instant) {
        let ProfileState { note, stored, .. } = self.profile;
        let has_switched = note == stored && note.is_some_and(|it| it.stage == Stage::Switched);
        if self.left && has_switched && self.obeys(Guard::LeftNodeRejoins) {
            self.profile.restart_at.get_or_insert(now + RESTART_DELAY);
        }
    }

    fn announce(&mut self, now: Instant) {
        let Some(own) = self.own_announcement(now) else {
            return;
        };
        let is_known = |(sent, at): &(_, Instant)| *sent == own && now < *at + ANNOUNCE_INTERVAL;
        if self.profile.sent.as_ref().is_some_and(is_known) || self.links.is_empty() {
            return;
        }
        let (to, note) = (self.links.iter().copied().collect(), wire::to_bytes(&own));
        self.profile.sent = Some((own, now));
        self.push(Output::Message(to, Message::Profile { note }));
    }
}

/// The nodes that have agreed to one change, and those that must.
struct Agreements {
    all: BTreeMap<NodeNumber, Announcement>,
    needed: BTreeSet<NodeNumber>,
}

impl Agreements {
    fn missing(&self) -> impl Iterator<Item = NodeNumber> {
        let needed = self.needed.iter().copied();
        needed.filter(|node| !self.all.contains_key(node))
    }

    /// Returns the nodes that may still thaw groups.
    fn thawing(&self) -> impl Iterator<Item = NodeNumber> {
        let thawing = self.all.iter().filter(|(_, one)| one.may_thaw);
        thawing.map(|(node, _)| *node)
    }

    /// Returns the nodes that are not known to run the new times.
    fn unswitched(&self) -> impl Iterator<Item = NodeNumber> {
        let is_done = |one: &Announcement| one.has_times && one.note.stage != Stage::Agreed;
        let needed = self.needed.iter().copied();
        needed.filter(move |node| !self.all.get(node).is_some_and(is_done))
    }

    /// Returns whether a node has switched, which shows that all had agreed.
    fn has_a_switch(&self) -> bool {
        self.all.values().any(|one| one.note.stage != Stage::Agreed)
    }

    fn has_cached_eviction(&self) -> bool {
        self.all.values().any(|one| one.has_cached_eviction)
    }
}
