//! The thread of one replicated group. It inspects this node's copies, asks the replica controller
//! ([`ReplicaController`]) for the next action, and performs it.

mod link;
mod reporting;

use super::CopyEvent;
use super::contents::Contents;
use super::resource_copy::ResourceCopy;
use super::worker_input::{WorkerInput, WorkerMessage};
use crate::base::evidence::Probes;
use link::{End, ServiceLink};
use quorum_arbiter::host::node_files::Places;
use quorum_core::conditions::Probe;
use quorum_core::copies::{
    Action, Data, Inspection, Question, ReplicaController, ReplicationContext, Role,
};
use quorum_core::ids::Position;
use quorum_resources::kinds::standby::gate::{self, Permission};
use quorum_resources::kinds::standby::{Progress, files};
use quorum_resources::kinds::{Outcome, Trouble};
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

/// Interval between inspections while the group runs on another node.
const STANDBY_INSPECT_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum delay before an action is repeated.
const ACTION_REPEAT_DELAY: Duration = Duration::from_millis(30);
/// How long fast polling lasts after a start or stop has made progress. During that time, copies
/// are inspected ten times as often.
const FAST_POLL_FOR: Duration = Duration::from_secs(3);
/// Interval at which the workers' request files are read during fast polling. Reading them costs
/// much less than inspecting a copy.
const GATE_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Interval at which the recorded marks advance to keep up with writes. A mark is a point in the
/// data's history that every current copy contains.
const MARK_ADVANCE_INTERVAL: Duration = Duration::from_mins(1);
/// Timeout after which an unanswered proposal is made again.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The initial pause after a failed step. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long an error must last before it is reported, because every start and stop causes transient
/// errors.
const REPORT_ERROR_AFTER: Duration = Duration::from_secs(5);
const TEXT_MAX: usize = 400;

/// Starts the thread. When the sender is dropped, the thread exits and leaves the copies unchanged.
pub(super) fn start(
    probes: &Probes,
    places: &Places,
    group: &str,
    input: WorkerInput,
    emit: impl Fn(CopyEvent) + Send + 'static,
) -> io::Result<Sender<WorkerMessage>> {
    let (sender, inbox) = channel();
    let (dir, state_dir) = (places.copies(), places.state.join("copies").join(group));
    let joined_dir = places.state.join("joined").join(group);
    let lock = dir.join(format!(".{group}.lock"));
    let evidence = probes.expect(Probe::Copy, Some(group));
    let run = move || {
        // The thread of an earlier incarnation of the service, or of a deleted group, may still be
        // running.
        let _held_if_possible = files::create_directory(&dir)
            .map(|()| lock_file::take(&lock, Sharing::Exclusive, Duration::MAX));
        let link = ServiceLink::new(evidence, inbox, Box::new(emit), input);
        Replica::new(link, state_dir, joined_dir).run();
    };
    std::thread::Builder::new()
        .name("copies".into())
        .spawn(run)?;
    Ok(sender)
}

struct Replica {
    link: ServiceLink,
    state_dir: PathBuf,
    joined_dir: PathBuf,
    parts: Vec<ResourceCopy>,
    controller: ReplicaController,
    /// The pending proposal, with its number and the time it was sent.
    pending: Option<(u64, Question, Instant)>,
    proposal_count: u64,
    /// The assignment to which the backoff applies, and the earliest time at which a copy may try
    /// again to replicate from the primary. A new assignment ends the backoff.
    backoff: Option<(Option<Position>, Instant)>,
    pause: Duration,
    /// When the current run of errors began.
    failing_since: Option<Instant>,
    /// The last time at which this node had no lease, and its groups were therefore frozen.
    frozen_at: Option<Instant>,
    /// The last action.
    last: Option<Action>,
    /// The group's latest cluster state, the time when its assignment last changed, and the time
    /// when its record of current copies last changed.
    known: (ReplicationContext, Instant, Instant),
    lags_at: Option<Instant>,
}

impl Replica {
    fn new(link: ServiceLink, state_dir: PathBuf, joined_dir: PathBuf) -> Self {
        Self {
            link,
            state_dir,
            joined_dir,
            parts: Vec::new(),
            controller: ReplicaController::default(),
            pending: None,
            proposal_count: 0,
            backoff: None,
            pause: PAUSE_MIN,
            failing_since: None,
            frozen_at: None,
            last: None,
            known: (
                ReplicationContext::default(),
                Instant::now(),
                Instant::now(),
            ),
            lags_at: None,
        }
    }

    fn run(mut self) {
        while self.link.end.is_none() {
            let requests = self.requests();
            let pause = self.step().unwrap_or_else(|why| self.on_error(&why));
            self.link.send_report();
            let until = Instant::now() + pause;
            let left = || until.saturating_duration_since(Instant::now());
            let step = if self.needs_fast_polling() {
                GATE_POLL_INTERVAL
            } else {
                pause
            };
            while !self.link.drain_inbox(step.min(left())) {
                if left().is_zero() || self.requests() != requests {
                    break;
                }
            }
        }
        if self.link.end == Some(End::Retire) {
            for part in std::mem::take(&mut self.parts) {
                self.retire(part);
            }
        }
    }

    fn requests(&self) -> Vec<[Option<String>; 2]> {
        Vec::from_iter(self.parts.iter().map(|part| gate::requests(&part.dir)))
    }

    fn retire(&self, part: ResourceCopy) {
        if let Err(Trouble(why)) = part.retire(&self.link.input.site) {
            (self.link.emit)(CopyEvent::Error(one_line(&why)));
        }
    }

    /// Records an error, and returns the pause before the next attempt.
    fn on_error(&mut self, Trouble(why): &Trouble) -> Duration {
        let (why, since) = (
            one_line(why),
            *self.failing_since.get_or_insert_with(Instant::now),
        );
        self.link.report.doing = None;
        if since.elapsed() < REPORT_ERROR_AFTER {
            return if self.needs_fast_polling() {
                PAUSE_MIN / 10
            } else {
                PAUSE_MIN
            };
        }
        if self.link.report.trouble.replace(why.clone()).is_none() {
            (self.link.emit)(CopyEvent::Error(why));
        }
        STANDBY_INSPECT_INTERVAL
    }

    /// Returns whether a start or stop on this node has just made progress. After a long
    /// checkpoint, a failed inspection is the only sign that the server has begun to stop.
    fn needs_fast_polling(&self) -> bool {
        let is_stopping = self.known.0.assignment.iter().any(|one| one.released);
        let changes = self.parts.iter().map(ResourceCopy::changed_at);
        let changes = changes.chain(self.failing_since.filter(|_| is_stopping));
        let last = changes.fold(self.known.1, Instant::max);
        self.link.input.own_assignment().is_some() && last.elapsed() < FAST_POLL_FOR
    }

    /// Inspects the copies and performs at most one action. Returns the pause before the next
    /// iteration.
    fn step(&mut self) -> Result<Duration, Trouble> {
        let input = self.link.input.clone();
        if let Some((is_entry, actions)) = self.take_reply() {
            if !is_entry {
                // Do not repeat a refused proposal immediately, because each one takes space in the
                // log.
                return Ok(PAUSE_MIN);
            }
            for part in &mut self.parts {
                part.learn_record(&input);
            }
            for action in actions {
                self.perform(&input, action)?;
            }
        }
        // Keep `parts` unchanged while a proposal is pending, because the actions that follow its
        // reply refer to `parts` by index.
        if self.pending.is_none() {
            self.open_resource_copies(&input)?;
        }
        self.track_changes(&input)?;
        let copies = self.inspect(&input)?;
        let mut duty = input.duty.clone();
        duty.is_forced = self
            .parts
            .iter()
            .any(|part| part.has_missed_data_loss(&input));
        duty.is_mark_due = self.known.2.elapsed() >= MARK_ADVANCE_INTERVAL;
        let action = self.controller.decide(&duty, &copies);
        let is_backing_off = self.backoff.is_some_and(|(assignment, until)| {
            assignment == input.assignment() && Instant::now() < until
        });
        let before = std::mem::replace(&mut self.last, action.clone());
        if is_backing_off && matches!(action, Some(Action::Follow(_) | Action::Continue(_))) {
            return Ok(PAUSE_MIN);
        }
        if let Some(action) = action {
            // An action that changes nothing must not be repeated without a pause.
            let is_repeat = before.as_ref() == Some(&action);
            self.link.send_report();
            return Ok(match self.perform(&input, action)? {
                false => STANDBY_INSPECT_INTERVAL,
                true if is_repeat => ACTION_REPEAT_DELAY,
                true => Duration::ZERO,
            });
        }
        let (is_mine, mut pause) = (input.own_assignment().is_some(), STANDBY_INSPECT_INTERVAL);
        let speed = if self.needs_fast_polling() { 10 } else { 1 };
        for (part, copy) in self.parts.iter_mut().zip(&copies) {
            if duty.is_fresh && duty.assignment.is_none() {
                part.standby.rest()?;
            }
            if duty.is_fresh && part.prepare_standby(&input)? {
                pause = Duration::ZERO;
            }
            if is_mine && copy.is_open() {
                if gate::is_forced(&part.dir) && self.pending.is_none() {
                    part.record_history(&input)?;
                }
                part.standby.tend(&input.site)?;
            }
            if is_mine {
                pause = pause.min(part.standby.interval() / speed);
            }
        }
        (self.failing_since, self.link.report.trouble) = (None, None);
        Ok(pause)
    }

    /// Takes the reply to the pending proposal, if the reply has arrived. Returns whether the owner
    /// logged the proposal, and the actions that may now run. A reply waits until the database has
    /// its entry, which the copies must note before the actions.
    fn take_reply(&mut self) -> Option<(bool, Vec<Action>)> {
        let known = self.link.input.duty.record.as_ref().map(|one| one.at);
        let answer = self.link.answer.take_if(|(_, entry)| *entry <= known);
        let (number, question, since) = self.pending.take()?;
        match answer.filter(|(to, _)| *to == number) {
            Some((_, entry)) => {
                return Some((
                    entry.is_some(),
                    self.controller.on_record_reply(&question, entry),
                ));
            }
            None if since.elapsed() > REPLY_TIMEOUT => self.controller.give_up(),
            None => self.pending = Some((number, question, since)),
        }
        None
    }

    /// Records when the group's cluster state changed. After a new query or a newly recorded
    /// primary start, makes the copies reread their data.
    fn track_changes(&mut self, input: &WorkerInput) -> Outcome {
        if !input.duty.is_fresh {
            self.frozen_at = Some(Instant::now());
        }
        let (known, assigned_at, recorded_at) = &mut self.known;
        let starts = |duty: &ReplicationContext| {
            let marks = duty.record.iter().flat_map(|one| one.marks.values());
            Vec::from_iter(marks.map(|mark| mark.start))
        };
        let is_new = starts(known) != starts(&input.duty);
        if known.assignment != input.duty.assignment {
            *assigned_at = Instant::now();
        }
        if known.record != input.duty.record {
            *recorded_at = Instant::now();
        }
        known.clone_from(&input.duty);
        if is_new || self.unanswered_query(input).is_some() {
            for part in &mut self.parts {
                part.standby.refresh(false)?;
            }
        }
        Ok(())
    }

    /// Returns the query from the group's node, unless this node has already replied to it.
    fn unanswered_query(&self, input: &WorkerInput) -> Option<String> {
        let answered = self.link.report.answers.as_ref().map(|(to, _)| to);
        input.query.clone().filter(|asked| Some(asked) != answered)
    }

    /// Opens and retires copies so that they match the group's resources.
    fn open_resource_copies(&mut self, input: &WorkerInput) -> Outcome {
        if self.parts.iter().map(|part| &part.place).eq(&input.places) {
            return Ok(());
        }
        let mut before = BTreeMap::new();
        for part in std::mem::take(&mut self.parts) {
            let mut places = input.places.iter();
            if places.any(|place| place.resource == part.place.resource) {
                before.insert(part.place.resource.clone(), part);
            } else {
                self.retire(part);
            }
        }
        for place in &input.places {
            let same = before
                .remove(&place.resource)
                .filter(|part| part.place == *place);
            let open = || {
                ResourceCopy::open(
                    place,
                    self.state_dir.join(&place.resource),
                    &self.joined_dir,
                )
            };
            self.parts.push(same.map_or_else(open, Ok)?);
        }
        Ok(())
    }

    fn inspect(&mut self, input: &WorkerInput) -> Result<Vec<Inspection>, Trouble> {
        let (mut copies, mut observations) = (Vec::new(), Vec::new());
        let question = self.unanswered_query(input);
        for part in &mut self.parts {
            match part.inspect(input) {
                Ok((copy, observation)) => {
                    copies.push(copy);
                    observations.push(observation);
                }
                Err(why) => {
                    // A server that was started by hand may be changing the copy.
                    if input.duty.record.is_none() && input.own_assignment().is_none() {
                        self.link.report.contents = Some(Contents::default());
                    }
                    // If the error persists, fail any pending start. Otherwise the start would time
                    // out without reporting the cause.
                    if self
                        .failing_since
                        .is_some_and(|since| since.elapsed() >= REPORT_ERROR_AFTER)
                    {
                        // A frozen server cannot respond, and that is no reason to fail its start.
                        if self
                            .frozen_at
                            .is_none_or(|at| at.elapsed() >= 2 * REPORT_ERROR_AFTER)
                        {
                            part.refuse_start(&why.0)?;
                        }
                        let answers = &mut self.link.report.answers;
                        *answers = question.map(|to| (to, BTreeMap::new())).or(answers.take());
                    }
                    return Err(why);
                }
            }
        }
        let questions: Vec<String> = self
            .parts
            .iter()
            .filter_map(ResourceCopy::query_id)
            .collect();
        let asks = Some(questions.join(", ")).filter(|asks| !asks.is_empty());
        for copy in &mut copies {
            let answers = input.answers.iter();
            let answers = answers.filter(|(_, (to, _))| Some(to) == asks.as_ref());
            let lineage = |all: &BTreeMap<String, String>| all.get(&copy.resource)?.parse().ok();
            let answers = answers.map(|(node, (_, all))| (node.clone(), lineage(all)));
            copy.answers = answers.collect();
        }
        // While an earlier primary can still write to a copy, the copy's final position is unknown.
        let is_settled = |copy: &Inspection| match copy.look.role {
            Role::Apart => true,
            Role::Follows(at) => {
                at == input.assignment() && (copy.lineage.is_some() || !copy.starts_closed)
            }
            Role::Primary => false,
        };
        if let Some(question) = question.filter(|_| copies.iter().all(is_settled)) {
            let whole = copies.iter().filter(|copy| copy.look.data == Data::Whole);
            let text = |copy: &Inspection| {
                Some((copy.resource.clone(), copy.lineage.as_ref()?.to_string()))
            };
            self.link.report.answers = Some((question, whole.filter_map(text).collect()));
        }
        self.link.report.asks = asks;
        self.report_roles(input, &copies);
        self.report_contents(input, &copies, &observations);
        self.report_health(input, &copies, observations);
        Ok(copies)
    }

    /// Performs an action. Returns whether the next action may follow soon.
    fn perform(&mut self, input: &WorkerInput, action: Action) -> Result<bool, Trouble> {
        let (site, began, link) = (&input.site, input.assignment(), &mut self.link);
        let mut progress = |doing: &str, filled| link.report_progress(began, doing, filled);
        let (index, done) = match action {
            Action::Record(proposal) => {
                self.proposal_count += 1;
                self.pending = Some((
                    self.proposal_count,
                    proposal.question.clone(),
                    Instant::now(),
                ));
                (self.link.emit)(CopyEvent::Propose(self.proposal_count, proposal));
                // The reply wakes this thread.
                return Ok(false);
            }
            Action::Follow(index) => return self.follow_primary(input, index, true),
            Action::Continue(index) => return self.follow_primary(input, index, false),
            Action::Part(index) => return self.parts[index].detach(site).map(|()| true),
            Action::Create(index) => (index, self.parts[index].standby.create(site, &mut progress)),
            Action::WaitFor(index, nodes) => {
                let part = &mut self.parts[index];
                match part.standby.wait_for(site, &nodes) {
                    Err(why) if part.is_closed() => (index, Err(why)),
                    done => return done.map(|()| true),
                }
            }
            Action::WaitForAny(index, nodes, acks) => {
                let standby = &mut self.parts[index].standby;
                return standby.wait_for_any(site, &nodes, acks).map(|()| true);
            }
            Action::Promote(index, awaited) => (index, self.parts[index].promote(input, &awaited)),
            Action::Open(index) => {
                let part = &mut self.parts[index];
                let opened = part.standby.open(site);
                (
                    index,
                    opened.and_then(|()| part.signal_gate(Permission::Open)),
                )
            }
            Action::Finish(index) => {
                return self.parts[index].allow_clean_stop(input).map(|()| true);
            }
            Action::Refuse(index, why) => (index, Err(Trouble(why))),
        };
        done.or_else(|Trouble(why)| self.parts[index].refuse_start(&why))?;
        Ok(true)
    }

    /// Makes a copy replicate from the primary. If `may_overwrite` is set, may rewind the copy or
    /// replace its data.
    fn follow_primary(
        &mut self,
        input: &WorkerInput,
        index: usize,
        may_overwrite: bool,
    ) -> Result<bool, Trouble> {
        let (at, link) = (input.assignment(), &mut self.link);
        let mut progress = |doing: &str, filled| link.report_progress(at, doing, filled);
        let progress: &mut Progress<'_> = &mut progress;
        let Some(followed) =
            self.parts[index].follow_primary(input, may_overwrite.then_some(progress))
        else {
            return Ok(false);
        };
        // Back off if the copy keeps dropping its connection. Do not back off when resuming from a
        // primary that is still closed to clients, because that primary waits only briefly.
        let is_repeat = self.backoff.is_some_and(|(earlier, until)| {
            earlier == at && until.elapsed() < 2 * PAUSE_MAX && may_overwrite
        });
        self.pause = if is_repeat {
            PAUSE_MAX.min(self.pause * 2)
        } else {
            PAUSE_MIN
        };
        self.backoff = Some((at, Instant::now() + self.pause));
        followed.map(|()| true)
    }
}

/// Converts a tool's output to a single line of limited length.
pub(super) fn one_line(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().map(plain).take(TEXT_MAX).collect()
}
