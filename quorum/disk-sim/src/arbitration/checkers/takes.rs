//! Checks that a node never takes the disk instantly, on a guess, or against the operator's policy
//! (design: "A take is never instant", "Foreign keys", "Power loss", "SCSI-2 challenge").
//!
//! The rules use only a node's commands, responses and local time, and are independent of how the
//! machine decides:
//! * Without the operator's permission, a node does not register on a disk that has foreign keys,
//!   cannot keep reservations through a power loss, or has a holder that must not be preempted.
//! * PREEMPT and RESERVE require either a full wait after the last REGISTER returned GOOD, a parked
//!   mark that names the holder, or a holder that is a [true stop mark](super::stop_marks) for this
//!   node. They also require a read that shows the node's own key, the noted holder, and no foreign
//!   key. Foreign keys beside a holder of this cluster do not count.
//! * An owner retakes its disk only after a reset, never after a preemption, and only if the epoch
//!   is still its own.
//! * Under SCSI-2, RESERVE requires a full wait with no conflict, reset, polling gap or unanswered
//!   poll.

use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Config, KeyOwner, ParkedMark, is_canary};
use scsi::reservation::{
    Answer, Attention, AttentionKind, Exchange, Key, PersistentState, Reply, Support, Verb,
};

/// The observed commands and responses of one process. All times are local.
#[derive(Clone, Default, Debug)]
pub struct ObservedCommands {
    /// The last state read from the disk.
    observed: Option<ObservedState>,
    /// The reservation holder that the node saw when it first read the disk's state after its last
    /// REGISTER.
    noted_holder: Option<Option<Key>>,
    /// When the last REGISTER returned GOOD, and its key.
    registered: Option<(Instant, Key)>,
    /// Whether PTPL_A was read as 1 since the last REGISTER.
    aptpl_active: bool,
    aptpl_incapable: bool,
    /// The holder that has parked (handed over) the disk, according to the on-disk marker. Set only
    /// if the marker was read after the last REGISTER.
    mark: Option<Key>,
    /// Whether a unit attention for a reset has arrived since the last successful reservation
    /// check. `preempted` records the same for a preemption.
    reset: bool,
    preempted: bool,
    epoch_ours: Option<bool>,
    /// Whether a command was refused or had an unknown outcome since the node began to contend.
    unsure: bool,
    spc2: Spc2Wait,
    /// The keys with other times that the process was given as its own cluster's.
    pub(crate) former_keys: Vec<Key>,
}

#[derive(Clone, Debug)]
struct ObservedState {
    holder: Option<Key>,
    keys: Vec<Key>,
    /// Whether there are foreign keys, and no node of this cluster holds the disk.
    foreign: bool,
}

/// The SCSI-2 challenge wait in progress.
#[derive(Clone, Default, Debug)]
struct Spc2Wait {
    since: Option<Instant>,
    /// Why the wait is invalid, if it is.
    void: Option<&'static str>,
    polled_at: Option<Instant>,
    /// Whether the unit attention from the node's own reset is still pending.
    undrained: bool,
}

impl ObservedCommands {
    /// Records the response to a command.
    pub fn answered(
        &mut self,
        config: &Config,
        now: Instant,
        sent_at: Instant,
        verb: &Verb,
        exchange: &Exchange,
    ) {
        self.unsure |= !matches!(
            exchange.answer,
            Answer::Done(_) | Answer::Conflict { .. } | Answer::Attention(_)
        );
        for attention in &exchange.attentions {
            self.record_attention(*attention);
        }
        match (&exchange.answer, verb) {
            (Answer::Attention(attention), _) => self.record_attention(*attention),
            (Answer::Done(Reply::State(state)), _) => self.record_state(config, state),
            (Answer::Done(Reply::Capabilities(can)), _) => {
                self.aptpl_active |= can.aptpl_active == Support::Yes;
                self.aptpl_incapable = can.aptpl_capable == Support::No;
            }
            (
                Answer::Done(_),
                Verb::Register {
                    new: Some(key),
                    existing,
                    ..
                },
            ) if *existing != Some(*key) && !is_canary(*key) => {
                self.record_registration(now, *key);
            }
            (Answer::Done(_), Verb::RegisterIgnoringExisting { new: Some(key), .. }) => {
                self.record_registration(now, *key);
            }
            (Answer::Done(_), Verb::Reset { .. }) => self.spc2.undrained = true,
            (Answer::Done(_), Verb::TestUnitReady) => self.record_poll(config, sent_at),
            (Answer::Conflict { .. }, Verb::TestUnitReady) => {
                self.spc2.void = Some("met a conflict");
            }
            (Answer::OutcomeUnknown(_), Verb::TestUnitReady) => {
                self.spc2.void = self.spc2.void.or(Some("lost a poll"));
            }
            _ => {}
        }
    }

    fn record_registration(&mut self, now: Instant, key: Key) {
        self.registered = Some((now, key));
        self.noted_holder = None;
        self.mark = None;
        self.aptpl_active = false;
    }

    fn record_attention(&mut self, attention: Attention) {
        match attention.kind() {
            AttentionKind::PowerOn | AttentionKind::Reset => {
                self.reset = true;
                self.spc2.void = Some("met a reset");
            }
            AttentionKind::NexusLoss => self.spc2.void = Some("met the loss of its nexus"),
            AttentionKind::ReservationsPreempted
            | AttentionKind::ReservationsReleased
            | AttentionKind::RegistrationsPreempted => self.preempted = true,
            AttentionKind::CommandsCleared | AttentionKind::Other => {}
        }
    }

    fn record_state(&mut self, config: &Config, state: &PersistentState) {
        let foreign = |key: Key| {
            KeyOwner::of(key, config.cluster, config.node) == KeyOwner::Foreign
                && !self.former_keys.contains(&key)
        };
        let keys: Vec<Key> = state.registrations.iter().map(|one| one.key).collect();
        let holder = state.reservation.and_then(|held| held.key);
        self.noted_holder.get_or_insert(holder);
        self.observed = Some(ObservedState {
            holder,
            foreign: holder.is_none_or(foreign) && keys.iter().copied().any(foreign),
            keys,
        });
    }

    fn record_poll(&mut self, config: &Config, sent_at: Instant) {
        self.spc2.undrained = false;
        let last = self.spc2.polled_at.replace(sent_at);
        let gap = last.map_or(std::time::Duration::ZERO, |last| {
            sent_at.saturating_since(last)
        });
        if gap > config.times.defend_interval {
            self.spc2.void = self.spc2.void.or(Some("left a gap in its polling"));
        }
    }

    /// Records that the node starts contending again, from a fresh read of the state.
    pub fn contends(&mut self) {
        self.registered = None;
        self.noted_holder = None;
        self.mark = None;
        self.observed = None;
        self.unsure = false;
    }

    /// Returns whether `noted_holder` has handed the disk over. If so, no node defends the disk,
    /// and no node has to wait its turn.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.mark.is_some() && self.noted_holder == Some(self.mark)
    }

    /// Returns the holder that the node has noted since its last REGISTER.
    pub(crate) fn noted(&self) -> Option<Key> {
        self.noted_holder.flatten()
    }

    /// Returns the key registered since the node began to contend.
    #[must_use]
    pub fn key(&self) -> Option<Key> {
        self.registered.map(|(_, key)| key)
    }

    /// Returns whether every command since the node began to contend had a definite outcome.
    #[must_use]
    pub const fn is_sure(&self) -> bool {
        !self.unsure
    }

    /// Records a read of the hand-over marker.
    pub fn read_mark(&mut self, mark: Option<ParkedMark>) {
        self.mark = mark.map(|mark| mark.holder);
    }

    /// Records a read of the epoch.
    pub(crate) const fn read_epoch(&mut self, ours: bool) {
        self.epoch_ours = Some(ours);
    }

    /// Records a successful reservation check.
    pub const fn proved(&mut self) {
        self.reset = false;
        self.preempted = false;
    }

    /// Records the start of a SCSI-2 wait.
    ///
    /// # Errors
    /// Fails if the node has not drained the unit attention from its own reset.
    pub(crate) fn on_wait_started(&mut self, now: Instant) -> Result<(), String> {
        let undrained = self.spc2.undrained;
        self.spc2 = Spc2Wait {
            since: Some(now),
            polled_at: Some(now),
            ..Spc2Wait::default()
        };
        if undrained {
            return Err("waits with the attention of its own reset still to come".into());
        }
        Ok(())
    }

    /// Checks the node's first REGISTER after reading the state.
    ///
    /// # Errors
    /// Fails if the node is not allowed to register.
    pub(crate) fn check_first_register(
        &self,
        config: &Config,
        own_marks: &[Key],
    ) -> Result<(), String> {
        let policy = config.policy;
        let Some(observed) = &self.observed else {
            return Err("registers without a look".into());
        };
        if observed.foreign && !policy.evict_foreign {
            return Err("registers on a disk with foreign keys".into());
        }
        if self.aptpl_incapable && !policy.accept_no_aptpl {
            return Err("registers on a disk that forgets reservations".into());
        }
        let by_other = (observed.holder).is_some_and(|key| !is_own(key, config, own_marks));
        if by_other && policy.no_preempt {
            return Err("registers on a disk that is held, and must not preempt".into());
        }
        Ok(())
    }

    /// Checks a PREEMPT or RESERVE that is sent to take the disk.
    ///
    /// # Errors
    /// Fails if the node is not allowed to take the disk.
    pub(crate) fn check_take(
        &self,
        config: &Config,
        now: Instant,
        key: Key,
        victim: Option<Key>,
        is_true_stop_mark: bool,
    ) -> Result<(), String> {
        let (Some(observed), Some((since, registered))) = (&self.observed, self.registered) else {
            return Err("takes without a look".into());
        };
        if registered != key || !observed.keys.contains(&key) {
            return Err("takes although its own key was gone".into());
        }
        if observed.holder != victim || self.noted_holder != Some(victim) {
            return Err("takes although the holder was another than the noted one".into());
        }
        if observed.foreign && !config.policy.evict_foreign {
            return Err("takes a disk with foreign keys".into());
        }
        if !self.aptpl_active && !config.policy.accept_no_aptpl {
            return Err(
                "takes without having read that the reservation survives a power loss".into(),
            );
        }
        let parked = victim.is_some() && (self.mark == victim || is_true_stop_mark);
        let waited = now.saturating_since(since);
        if !parked && !config.policy.others_are_down && waited < config.times.challenge_wait {
            return Err(format!("takes {waited:?} after the GOOD of its REGISTER"));
        }
        Ok(())
    }

    /// Checks the REGISTER that an owner sends to retake the disk after losing its key.
    ///
    /// # Errors
    /// Fails if the owner was preempted or saw no reset.
    pub(crate) fn check_retake_start(&self) -> Result<(), String> {
        if self.preempted {
            return Err("takes again after a preemption".into());
        }
        if !self.reset {
            return Err("takes again without having met a reset".into());
        }
        Ok(())
    }

    /// Checks a completed retake.
    ///
    /// # Errors
    /// Fails if the owner did not verify that the epoch is still its own.
    pub(crate) fn check_completed_retake(&mut self, config: &Config) -> Result<(), String> {
        if config.policy.has_log && self.epoch_ours.take() != Some(true) {
            return Err("took again, and the epoch was another's".into());
        }
        Ok(())
    }

    /// Checks a SCSI-2 RESERVE that is sent to take the disk.
    ///
    /// # Errors
    /// Fails if the node has not completed a valid wait.
    pub(crate) fn check_reserve(&self, config: &Config, now: Instant) -> Result<(), String> {
        if config.policy.others_are_down {
            return Ok(());
        }
        let waited = self.spc2.since.map(|since| now.saturating_since(since));
        if waited.is_none_or(|waited| waited < config.times.challenge_wait) {
            return Err(format!("reserves after a wait of {waited:?}"));
        }
        self.spc2.void.map_or(Ok(()), |what| {
            Err(format!("reserves although its wait {what}"))
        })
    }

    /// Returns whether the node's key was removed by a holder with the same node number.
    #[must_use]
    pub(crate) fn lost_to_a_copy(&self, config: &Config, own_marks: &[Key]) -> bool {
        let Some((_, own)) = self.registered else {
            return false;
        };
        self.observed.as_ref().is_some_and(|observed| {
            !observed.keys.contains(&own)
                && self.noted_holder == Some(observed.holder)
                && (observed.holder).is_some_and(|key| key != own && is_own(key, config, own_marks))
        })
    }
}

/// Returns whether `key` was registered under the node's number.
fn is_own(key: Key, config: &Config, own_marks: &[Key]) -> bool {
    KeyOwner::of(key, config.cluster, config.node) == KeyOwner::OwnNode || own_marks.contains(&key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_protocol::arbitration::{Mode, NodeNumber};
    use quorum_protocol::times::Profile;
    use scsi::reservation::{RegisterOptions, Registration};
    use std::time::Duration;

    const fn at(millis: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(millis))
    }

    fn config(mode: Mode) -> Config {
        let mut config = Config::new(mode, "x", NodeNumber(1), Profile::Default.times(mode));
        config.policy.accept_no_aptpl = true;
        config.policy.evict_foreign = true;
        config
    }

    #[test]
    fn a_take_needs_a_whole_wait_and_its_own_key() {
        let config = config(Mode::Persistent);
        let own = Key::new(7).unwrap();
        let mut seen = ObservedCommands::default();
        let register = Verb::Register {
            existing: None,
            new: Some(own),
            options: RegisterOptions::default(),
        };
        seen.answered(
            &config,
            at(0),
            at(0),
            &register,
            &Answer::Done(Reply::Good).into(),
        );
        let mut state = PersistentState {
            registrations: vec![Registration {
                key: own,
                nexus: None,
                holder: None,
                all_target_ports: false,
            }],
            ..PersistentState::default()
        };
        let read = |state: &PersistentState| Answer::Done(Reply::State(state.clone())).into();
        seen.answered(&config, at(1), at(1), &Verb::ReadState, &read(&state));
        let wait = config.times.challenge_wait;
        assert!(
            seen.check_take(&config, at(0) + wait, own, None, false)
                .is_ok()
        );
        assert!(
            seen.check_take(&config, at(0) + wait / 2, own, None, false)
                .is_err()
        );
        state.registrations.clear();
        seen.answered(&config, at(2), at(2), &Verb::ReadState, &read(&state));
        assert!(
            seen.check_take(&config, at(0) + wait, own, None, false)
                .is_err()
        );
    }

    #[test]
    fn a_conflict_in_the_wait_makes_it_void() {
        let config = config(Mode::Spc2);
        let mut seen = ObservedCommands::default();
        let end = at(0) + config.times.challenge_wait;
        assert!(seen.check_reserve(&config, end).is_err());
        assert!(seen.on_wait_started(at(0)).is_ok());
        assert!(seen.check_reserve(&config, end).is_ok());
        let conflict = Answer::Conflict { holder: None }.into();
        seen.answered(&config, at(1), at(1), &Verb::TestUnitReady, &conflict);
        assert!(seen.check_reserve(&config, end).is_err());
    }
}
