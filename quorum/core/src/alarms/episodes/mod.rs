//! Decides when the conditions of `status` are announced. Those with one cause form an *episode*,
//! which begins, may change, and ends.
//!
//! Every node runs this machine, with the delay and the ranks of [`Alarms`].
//!
//! Invariants:
//! * nodes that reach each other announce each step once; each side of a partition may do so;
//! * only the node that made the last announcement continues an episode, unless it is unreachable,
//!   so nodes with different views cannot begin and end it in turns;
//! * a condition stays in the episode in which it was announced;
//! * a condition does not end while the node lacks a quorum, or the machine that reported it,
//!   nor while that machine's probes start over or an outage of its group covers it.

mod record;
mod symptom;
mod track;
mod view;

pub use crate::views::episode_step::Step;
pub use record::Record;
pub use symptom::{Cause, Symptom};

use super::{Alarms, BOOT_DELAY, Observation, RANK_DELAY};
use crate::Instant;
use crate::ids::NodeNumber;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use symptom::Key;
use track::{EVIDENCE_DELAY, State, Track};
use view::View;

/// A message for the operator. Each list has the causes before their consequences.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    /// The cause, which identifies the episode.
    pub cause: Cause,
    /// The conditions that are announced for the first time.
    pub began: Vec<Symptom>,
    /// The announced conditions that are over.
    pub ended: Vec<Symptom>,
    /// The other announced conditions.
    pub remaining: Vec<Symptom>,
}

impl Notice {
    /// Returns what the message means for its episode.
    #[must_use]
    pub fn step(&self) -> Step {
        match (&self.began[..], &self.ended[..], &self.remaining[..]) {
            (_, [], []) => Step::Began,
            ([], _, []) => Step::Ended,
            _ => Step::Changed,
        }
    }
}

/// One node's state for the announcement of conditions.
#[derive(Clone, Debug)]
pub struct Episodes {
    me: NodeNumber,
    record: Record,
    tracks: BTreeMap<Key, Track>,
    /// The episodes that this incarnation has announced and not ended.
    own: BTreeSet<Cause>,
    blackout_announced_at: Option<Instant>,
    /// The nodes whose probes may have no result yet, with the start of their service.
    starting: BTreeMap<String, Instant>,
    is_booting: bool,
}

impl Episodes {
    /// Creates the machine with the record that the node has stored.
    #[must_use]
    pub const fn new(me: NodeNumber, record: Record) -> Self {
        Self {
            me,
            record,
            tracks: BTreeMap::new(),
            own: BTreeSet::new(),
            blackout_announced_at: None,
            starting: BTreeMap::new(),
            is_booting: true,
        }
    }

    /// Returns the record, which the driver stores and sends to all peers when it changes.
    #[must_use]
    pub const fn record(&self) -> &Record {
        &self.record
    }

    /// Handles a peer's record. An end that was announced while this node was cut off may be older
    /// than this node's own announcement, so the episode is reopened, once, to end it again.
    pub fn on_record(&mut self, record: &Record) {
        let before = self.record.clone();
        self.record.merge(record);
        for cause in std::mem::take(&mut self.own) {
            if let (Some(ours), None) = (before.open(&cause), self.record.open(&cause)) {
                self.record
                    .write(cause.clone(), self.me, ours.symptoms.clone());
            } else if self
                .record
                .open(&cause)
                .is_some_and(|one| one.by == self.me)
            {
                self.own.insert(cause);
            }
        }
    }

    /// Handles the start of a node's service, which has forgotten what its probes had found.
    pub fn on_started(&mut self, now: Instant, node: String) {
        self.starting.insert(node, now);
    }

    /// Handles the end of a group's outage that no node could report, as after a power cut. The
    /// first group to return stands for all that were down with it.
    pub fn on_blackout(&mut self, now: Instant, length: Duration, text: String) -> Option<Notice> {
        if self
            .blackout_announced_at
            .is_some_and(|at| now.saturating_since(at) <= length)
        {
            return None;
        }
        self.blackout_announced_at = Some(now);
        let symptom = Symptom {
            kind: Cause::Blackout.name().to_owned(),
            subject: String::new(),
            object: String::new(),
            machine: None,
            is_down: true,
            is_planned: false,
            text,
        };
        self.tracks.remove(&symptom.key());
        Some(self.announce(Notice {
            cause: Cause::Blackout,
            began: vec![symptom],
            ended: Vec::new(),
            remaining: Vec::new(),
        }))
    }

    /// Handles a new assessment of the cluster, and returns the messages that are due. `alarms`
    /// has observed the same moment, and `seen` lists only the peers that run this machine.
    pub fn observe(
        &mut self,
        now: Instant,
        alarms: &Alarms,
        seen: &Observation,
        symptoms: &[Symptom],
    ) -> Vec<Notice> {
        self.starting.retain(|_, at| now < *at + EVIDENCE_DELAY);
        let starting = self.starting.keys().cloned().collect();
        let view = View::new(alarms, seen, symptoms, starting);
        if alarms.has_had_quorum && std::mem::take(&mut self.is_booting) {
            // The wait for the first owner must not shorten the delay of the next failover.
            self.tracks.values_mut().for_each(Track::forget_spells);
        }
        self.update_tracks(now, &view);
        let open = self.record.announced().map(|(cause, _)| cause.clone());
        let present = view.present.values().map(|one| view.cause_of(one));
        let causes: BTreeSet<Cause> = open.chain(present).collect();
        let mut notices = Vec::new();
        for cause in causes {
            if let Some(notice) = self.due_notice(cause, &view) {
                notices.push(self.announce(notice));
            }
        }
        notices
    }

    fn update_tracks(&mut self, now: Instant, view: &View<'_>) {
        let announced = self.record.announced();
        let announced: BTreeMap<Key, _> = announced.map(|(_, one)| (one.key(), one)).collect();
        for key in announced.keys().chain(view.present.keys()) {
            self.tracks.entry(key.clone()).or_insert(Track::new(now));
        }
        self.tracks.retain(|key, track| {
            let announced = announced.get(key).copied();
            track.update(now, view.state_of(key, announced), announced.is_some());
            !track.is_forgotten()
        });
    }

    fn due_notice(&self, cause: Cause, view: &View<'_>) -> Option<Notice> {
        let episode = self.record.open(&cause);
        let turn = match episode.map(|one| one.by) {
            Some(by) if by == self.me => Duration::ZERO,
            Some(by) if view.can_continue(by, &cause) => return None,
            Some(_) | None => RANK_DELAY * view.alarms.rank(view.seen),
        };
        let began = self.due_symptoms(&cause, view, turn);
        let announced = episode.iter().flat_map(|one| &one.symptoms);
        let is_worse = announced.clone().any(|one| view.has_worsened(one));
        let (ended, remaining): (Vec<Symptom>, Vec<Symptom>) = announced
            .map(|one| view.present.get(&one.key()).copied().unwrap_or(one).clone())
            .partition(|one| self.is(one, |track| track.is_over(view.alarms.delay, turn)));
        // Conditions that end one after another share a message.
        let more_will_end = remaining
            .iter()
            .any(|one| self.is(one, |track| track.state() == State::Absent));
        (is_worse || !began.is_empty() || !ended.is_empty() && !more_will_end).then_some(Notice {
            cause,
            began,
            ended,
            remaining,
        })
    }

    /// Returns the new conditions with this cause and their consequences, once one has lasted.
    fn due_symptoms(&self, cause: &Cause, view: &View<'_>, turn: Duration) -> Vec<Symptom> {
        let announced: BTreeSet<Key> = self.record.announced().map(|one| one.1.key()).collect();
        let new = view.present.iter().filter(|one| !announced.contains(one.0));
        let (mut due, others): (Vec<&Symptom>, Vec<&Symptom>) = new
            .map(|(_, one)| *one)
            .partition(|one| view.cause_of(one) == *cause);
        let delay = if view.alarms.has_had_quorum {
            view.alarms.delay
        } else {
            BOOT_DELAY
        };
        let has_lasted = |one: &Symptom| self.is(one, |track| track.has_lasted(delay, turn));
        if !due.iter().any(|one| has_lasted(one)) {
            return Vec::new();
        }
        due.retain(|one| !one.is_planned || has_lasted(one));
        due.extend(others.into_iter().filter(|one| one.is_consequence()));
        due.sort_by_key(|one| {
            (
                one.own_cause() != *cause,
                !one.is_down,
                !one.is_about_its_machine(),
            )
        });
        due.into_iter().cloned().collect()
    }

    fn is(&self, symptom: &Symptom, test: impl FnOnce(&Track) -> bool) -> bool {
        self.tracks.get(&symptom.key()).is_some_and(test)
    }

    fn announce(&mut self, notice: Notice) -> Notice {
        let symptoms = [&notice.remaining[..], &notice.began[..]].concat();
        if symptoms.is_empty() {
            self.own.remove(&notice.cause);
        } else {
            self.own.insert(notice.cause.clone());
        }
        self.record.write(notice.cause.clone(), self.me, symptoms);
        notice
    }
}
