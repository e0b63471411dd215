//! This node's copy of one resource, with the files that the service keeps about it.
//!
//! | file of a resource | meaning |
//! |---|---|
//! | `follows`, until the next boot | the assignment whose primary the copy follows |
//! | `follows_key`, until the next boot | the password of that primary's start |
//! | `history`, durable | the last accepted loss after which the copy followed or was promoted |
//! | `refilled`, durable | the last refill request that was carried out |
//! | `provenance`, durable | the proof that the log accounts for the copy's writes |
//! | one below `joined`, never removed | the incarnation of the group that the copy belongs to |

use super::provenance_file::ProvenanceFile;
use super::replica::one_line;
use super::worker_input::WorkerInput;
use data_encoding::HEXLOWER;
use quorum_core::copies::{
    Circumstances, Comparison, Content, Data, Inspection, Lineage, LocalCopyState, Phase,
    Provenance, Role,
};
use quorum_core::ids::Position;
use quorum_core::kinds::TypeFacts;
use quorum_net::random;
use quorum_resources::kinds::standby::gate::{self, Permission, Verdict};
use quorum_resources::kinds::standby::{
    self, CopyObservation, Progress, Promotion, Site, Source, Stand, Standby, files,
};
use quorum_resources::kinds::{Outcome, Place, Trouble};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

pub(super) struct ResourceCopy {
    pub(super) place: Place,
    pub(super) dir: PathBuf,
    state_dir: PathBuf,
    joined_file: PathBuf,
    /// The content of `joined_file`, which is empty once the copy has left its group.
    joined: Option<String>,
    provenance: ProvenanceFile,
    pub(super) standby: Box<dyn Standby>,
    /// The promotion request that was pending at the last inspection.
    pending_promotion: Option<String>,
    /// The promotion request and the phase at the last inspection, and when either last changed.
    seen: (Option<String>, Phase, Instant),
    /// The assignment under which this copy stopped cleanly as primary. Kept until the next
    /// assignment.
    stopped: Option<Position>,
}

impl ResourceCopy {
    pub(super) fn open(
        place: &Place,
        state_dir: PathBuf,
        joined_dir: &Path,
    ) -> Result<Self, Trouble> {
        let dir = place.folder.clone().unwrap_or_default();
        files::create_directory(&dir)?;
        files::create_directory(&state_dir)?;
        let joined_file = joined_dir.join(&place.resource);
        Ok(Self {
            joined: files::read(&joined_file),
            joined_file,
            provenance: ProvenanceFile::open(state_dir.join("provenance")),
            standby: standby::open(place.clone(), state_dir.clone())?,
            place: place.clone(),
            dir,
            state_dir,
            pending_promotion: None,
            seen: (None, Phase::Steady, Instant::now()),
            stopped: None,
        })
    }

    pub(super) fn retire(mut self, site: &Site) -> Outcome {
        if self.joined.is_some() {
            self.record_joined("");
        }
        self.standby.retire(site)?;
        for dir in [&self.dir, &self.state_dir] {
            fs::remove_dir_all(dir).map_err(files::error_with_path(dir))?;
            let _has_others = dir.parent().map(fs::remove_dir);
        }
        Ok(())
    }

    /// Notes the group that the copy belongs to. A full system disk must not stop replication, and
    /// without the note the copy is merely compared again.
    fn record_joined(&mut self, incarnation: &str) {
        if self.joined.as_deref() != Some(incarnation) {
            let _fails_below = self.joined_file.parent().map(files::create_directory);
            let _is_optional = files::put_durably(&self.joined_file, incarnation);
            self.joined = Some(incarnation.to_owned());
        }
    }

    /// Brings the provenance up to date with the record of current copies.
    pub(super) fn learn_record(&mut self, input: &WorkerInput) {
        let duty = &input.duty;
        if duty.record.is_none() {
            return;
        }
        // Programs before 0.2.0 noted only the group that a copy belongs to.
        let inherited = || match self.has_missed_data_loss(input) {
            true => Provenance::default(),
            false => Provenance::following(duty),
        };
        let has_joined = self.joined.as_ref() == Some(&input.incarnation);
        if has_joined {
            let own = self.provenance.get().unwrap_or_else(inherited);
            self.provenance.set(Some(own.with_record(duty)));
        } else if duty.is_fresh || duty.record.iter().any(|one| one.is_current_on(&duty.me)) {
            self.provenance.set(None);
        }
    }

    fn circumstances(&self, input: &WorkerInput, observed: &CopyObservation) -> Circumstances {
        let (site, resource) = (&input.site, &self.place.resource);
        let provenance = self.provenance.get();
        let is_decided = self.pending_refill(input).is_some()
            || provenance.is_none()
                && input.has_older_primary
                && self.may_follow_older_primary(input, observed);
        let others = input.contents.iter();
        let others = others.map(|(node, all)| (node.clone(), all.of(resource)));
        let is_strict = site.is_strict && observed.is_wait_in_force;
        let peers = site.peers.iter().filter(|peer| !peer.is_asynchronous);
        // A connection often ends before the cluster misses the node, whose last report then says
        // that it follows.
        let absent = peers.filter(|peer| is_strict && (!peer.is_present || peer.is_following));
        // Reconnecting a mirror or a running standby starts nothing.
        let is_running = observed.is_vouched || TypeFacts::of(&self.place.kind).is_mirrored();
        Circumstances {
            comparison: (!is_decided).then(|| Comparison {
                own: content(observed),
                others: others.collect(),
            }),
            provenance,
            is_backup: observed.is_backup,
            restored_on: input.restored_on.clone(),
            is_held: input.is_held && !is_running,
            absent_under_strict: absent.map(|peer| peer.name.clone()).collect(),
            may_lose_partition: input.may_lose_partition,
        }
    }

    /// Returns whether the copy may follow a primary that has started without comparing the copies.
    /// Such a primary reports at most its starts.
    fn may_follow_older_primary(&self, input: &WorkerInput, observed: &CopyObservation) -> bool {
        let theirs = input.lineage(&self.place.resource);
        let both = observed.lineage.as_ref().zip(theirs);
        both.is_none_or(|(own, theirs)| own.is_prefix_of(&theirs))
            || self.has_missed_data_loss(input)
    }

    fn history(&self) -> Option<Position> {
        files::read(&self.state_dir.join("history"))?.parse().ok()
    }

    /// Returns whether an operator has accepted a data loss that this copy does not reflect yet.
    pub(super) fn has_missed_data_loss(&self, input: &WorkerInput) -> bool {
        let accepted = input.duty.record.as_ref().and_then(|one| one.accepted);
        accepted.is_some() && self.history() != accepted
    }

    /// Returns whether a restore from backup caused any accepted data loss that this copy does not
    /// reflect yet.
    fn has_missed_restore(&self, input: &WorkerInput) -> bool {
        let restored = input.duty.record.as_ref().and_then(|one| one.restored);
        self.has_missed_data_loss(input) && restored > self.history()
    }

    /// Returns the pending request to replace this copy's data, if any.
    fn pending_refill(&self, input: &WorkerInput) -> Option<u64> {
        let done = files::read(&self.state_dir.join("refilled"));
        input
            .duty
            .pending_refill(done.and_then(|text| text.parse().ok()))
    }

    /// Records that the copy now belongs to the group's current history.
    pub(super) fn record_history(&self, input: &WorkerInput) -> Outcome {
        let accepted = input.duty.record.as_ref().and_then(|one| one.accepted);
        match accepted.filter(|_| self.has_missed_data_loss(input)) {
            Some(accepted) => {
                files::put_durably(&self.state_dir.join("history"), &accepted.to_string())
            }
            None => Ok(()),
        }
    }

    fn record_refill(&self, input: &WorkerInput) -> Outcome {
        let asked = self.pending_refill(input);
        asked.map_or(Ok(()), |asked| {
            files::put_durably(&self.state_dir.join("refilled"), &asked.to_string())
        })
    }

    /// Returns the id of the query that is sent to the other nodes while the resource is starting
    /// or stopping on this node.
    pub(super) fn query_id(&self) -> Option<String> {
        let (request, phase, _) = &self.seen;
        let request = request.as_ref().filter(|_| self.standby.starts_closed())?;
        let is_starting =
            self.pending_promotion.is_some() || [Phase::Starting, Phase::Closed].contains(phase);
        let is_stopping = *phase == Phase::Stopped;
        (is_starting || is_stopping).then(|| format!("{request} {is_stopping}"))
    }

    /// Returns whether the last inspection found the copy running as a primary that is not yet open
    /// to clients.
    pub(super) fn is_closed(&self) -> bool {
        self.seen.1 == Phase::Closed
    }

    /// Returns when the resource's start or stop entered its current phase.
    pub(super) const fn changed_at(&self) -> Instant {
        self.seen.2
    }

    pub(super) fn inspect(
        &mut self,
        input: &WorkerInput,
    ) -> Result<(Inspection, CopyObservation), Trouble> {
        self.learn_record(input);
        let (own, resource) = (input.own_assignment(), &self.place.resource);
        let is_closing = self.standby.starts_closed();
        let request = own
            .as_ref()
            .and_then(|own| gate::promotion_request(&self.dir, own));
        self.pending_promotion = request
            .clone()
            .filter(|request| gate::is_pending(&self.dir, request));
        let mut phase = gate::phase(&self.dir, request.as_ref(), is_closing);
        if (&request, phase) != (&self.seen.0, self.seen.1) {
            let is_starting = self.pending_promotion.is_some() && input.duty.record.is_some();
            self.standby.refresh(is_starting)?;
            self.seen = (request, phase, Instant::now());
        }
        let observed = self.standby.inspect(&input.site);
        let is_online =
            self.seen.0.is_some() && self.pending_promotion.is_none() && phase == Phase::Steady;
        if observed.is_err() && is_online && !input.is_held {
            // A worker of an older version mistakes any running server for its own.
            self.standby.refresh(true)?;
        }
        let mut observed = observed?;
        observed.content = Some(content(&observed));
        let is_due = self.pending_refill(input).is_some() && own.is_none();
        let role = match observed.stand {
            Stand::Apart => Role::Apart,
            Stand::Standby => Role::Follows(self.followed_assignment(input).filter(|_| !is_due)),
            Stand::Primary => Role::Primary,
        };
        if phase == Phase::Closed && (role != Role::Primary || observed.lineage.is_none()) {
            phase = Phase::Starting;
        }
        let mut look = LocalCopyState {
            data: observed.data,
            role,
            wants_promotion: self.pending_promotion.is_some(),
            links: observed.links.clone(),
        };
        look.links.retain(|_, _| !is_due);
        let mut copy = Inspection::new(resource, look);
        (copy.starts_closed, copy.phase) = (is_closing, phase);
        copy.waited = self.seen.2.elapsed();
        copy.lineage.clone_from(&observed.lineage);
        (copy.is_vouched, copy.acks) = (observed.is_vouched, observed.acks);
        let replayed = observed.replayed.iter();
        copy.replayed = replayed
            .map(|(node, (at, _))| (node.clone(), *at))
            .collect();
        let is_offered = input.closed_keys.0.contains_key(resource) && !is_due;
        copy.closed_primary = input.lineage(resource).filter(|_| is_offered);
        copy.circumstances = self.circumstances(input, &observed);
        self.provenance.set(Provenance::after(&input.duty, &copy));
        let is_named = (input.duty.record.iter()).any(|one| one.is_current_on(&input.duty.me));
        if is_named || input.duty.record.is_some() && matches!(role, Role::Follows(Some(_))) {
            self.record_joined(&input.incarnation);
        }
        Ok((copy, observed))
    }

    /// Returns the assignment of the primary from which this copy replicates. Returns `None` if
    /// that primary has since restarted.
    fn followed_assignment(&self, input: &WorkerInput) -> Option<Position> {
        let resource = &self.place.resource;
        let key = files::read(&self.dir.join("follows_key"));
        let is_of_earlier_start = match (input.closed_keys.0.get(resource), &key) {
            (Some(closed), _) => key.as_ref() != Some(closed),
            (None, Some(key)) => input.keys.0.get(resource).is_some_and(|open| open != key),
            (None, None) => false,
        };
        let followed = files::read(&self.dir.join("follows"))?.parse().ok();
        followed.filter(|_| !is_of_earlier_start || !self.standby.starts_closed())
    }

    /// Fails the resource's pending start, whichever phase it is waiting in.
    pub(super) fn refuse_start(&mut self, why: &str) -> Outcome {
        match (self.pending_promotion.take(), &self.seen) {
            (Some(request), _) => {
                gate::send_verdict(&self.dir, &request, Verdict::No(&one_line(why)))
            }
            (None, (_, Phase::Closed, _)) => self.signal_gate(Permission::No(&one_line(why))),
            (None, _) => Ok(()),
        }
    }

    pub(super) fn signal_gate(&self, leave: Permission<'_>) -> Outcome {
        let request = self.seen.0.as_ref();
        request.map_or(Ok(()), |request| {
            gate::send_permission(&self.dir, request, leave)
        })
    }

    /// Allows a clean stop to complete.
    pub(super) fn allow_clean_stop(&mut self, input: &WorkerInput) -> Outcome {
        let released = input.duty.assignment.as_ref().filter(|one| one.released);
        self.stopped = released.map(|one| one.at);
        self.signal_gate(Permission::Finish)
    }

    /// Prepares the copy to continue as a standby if the group has just moved away. Returns whether
    /// it has moved.
    pub(super) fn prepare_standby(&mut self, input: &WorkerInput) -> Result<bool, Trouble> {
        let stopped = self.stopped.take_if(|at| Some(*at) != input.assignment());
        let is_named = (input.duty.record.iter()).any(|one| one.is_current_on(&input.duty.me));
        if stopped.is_none() || !is_named || input.site.primary().is_none() {
            return Ok(false);
        }
        self.standby.warm_up(&input.site).map(|()| true)
    }

    pub(super) fn promote(&mut self, input: &WorkerInput, awaited: &BTreeSet<String>) -> Outcome {
        let Some(request) = self.pending_promotion.clone() else {
            return Ok(());
        };
        let is_closing = self.standby.starts_closed();
        if is_closing && !gate::can_start_closed(&self.dir, &request) {
            return self.refuse_start(
                "the resource is still managed by an older version of qctl; start the group again",
            );
        }
        let own = input.own_assignment().unwrap_or_default();
        let no_random = |why: &dyn std::fmt::Display| Trouble(why.to_string());
        if is_closing || gate::key(&self.dir, &own).is_none() {
            let key = random::bytes::<24>().map_err(|why| no_random(&why))?;
            gate::set_key(&self.dir, &own, &HEXLOWER.encode(&key))?;
        }
        let name = random::bytes::<8>().map_err(|why| no_random(&why))?;
        let record = input.duty.record.as_ref();
        let promotion = Promotion {
            awaited,
            is_forced: self.has_missed_data_loss(input),
            is_restored: self.has_missed_restore(input)
                && record.is_some_and(|one| one.restored == one.accepted),
            name: u64::from_be_bytes(name).max(Lineage::FIRST + 1),
            mark: record.and_then(|one| one.marks.get(&self.place.resource)),
        };
        if let Err(Trouble(why)) = self.standby.prepare(&input.site, &promotion) {
            return self.refuse_start(&why);
        }
        self.record_refill(input)?;
        self.pending_promotion = None;
        let verdict = if promotion.is_forced {
            Verdict::Force
        } else {
            Verdict::Yes
        };
        gate::send_verdict(&self.dir, &request, verdict)
    }

    pub(super) fn detach(&mut self, site: &Site) -> Outcome {
        files::remove(&self.dir.join("follows"))?;
        self.standby.part(site)
    }

    /// Makes this copy replicate from the group's primary. If `progress` is `None`, only resumes
    /// replication, and never rewinds the copy or replaces its data. Returns `None` until the
    /// primary's node has sent the required information.
    pub(super) fn follow_primary(
        &mut self,
        input: &WorkerInput,
        progress: Option<&mut Progress<'_>>,
    ) -> Option<Outcome> {
        let (site, resource) = (&input.site, &self.place.resource);
        let (at, peer) = input.assignment().zip(site.primary())?;
        let key = match progress {
            Some(_) => input.keys.0.get(resource)?,
            None if self.standby.starts_closed() => input.closed_keys.0.get(resource)?,
            None => "",
        };
        let (is_due, lineage) = (
            self.pending_refill(input).is_some(),
            input.lineage(resource),
        );
        let source = Source {
            peer,
            key,
            may_have_diverged: is_due || self.has_missed_data_loss(input),
            is_void: is_due || self.has_missed_restore(input),
            lineage: lineage.as_ref(),
        };
        if progress.is_some() {
            self.provenance
                .set(Some(Provenance::following(&input.duty)));
        }
        self.record_joined(&input.incarnation);
        let follow = || {
            files::put(&self.dir.join("follows"), &at.to_string())?;
            files::put(&self.dir.join("follows_key"), key)?;
            let Some(progress) = progress else {
                return self.standby.continue_with(site, &source);
            };
            self.standby.follow(site, &source, progress)?;
            self.record_history(input)?;
            self.record_refill(input)
        };
        Some(follow())
    }
}

/// Returns what a copy holds. If its type cannot tell, it may hold anything.
fn content(observed: &CopyObservation) -> Content {
    match observed.data {
        Data::Empty | Data::Partial => Content::Unused,
        Data::Whole | Data::Failed => observed.content.clone().unwrap_or(Content::Opaque),
    }
}
