//! Registers one fresh key on every usable path.
//!
//! ```text
//!   pass: path 0 REGISTER(existing, K) GOOD --> path 1 likewise --> ... --> challenge
//!           |
//!           +-- conflict (wrong existing key), attention, or no definite outcome:
//!               read the state, take another fresh key, restart the pass
//! ```
//!
//! A path that refuses or is unreachable is left out. The disk is taken through the other paths,
//! and the owner retries that path later. Some disks keep one registration per initiator port,
//! regardless of the target port. So if one path has registered the key and every guess conflicts
//! on a second path, the second path is tested for that same key.
//!
//! A restarted registration pass replaces the key on every path that already has it. All paths thus
//! end up with the same key, and no path is sent a key twice. A delayed REGISTER therefore cannot
//! be mistaken for a key that survived a challenge wait.
//!
//! A challenger whose key the holder removes during a pass has lost. Each PREEMPT raises attentions
//! on its other paths, so starting over could keep both busy until the holder's proof expires.
//!
//! A registration from a previous incarnation is found by trial: first "not registered", then the
//! registered keys with this cluster and node.

use super::super::guards::Guard;
use super::super::term::Term;
use super::challenge::Challenge;
use super::leave::AfterLeaving;
use super::{
    Answer, Event, Instant, Key, KeyOwner, PathId, Persistent, PersistentState, Phase, Refused,
    Reservation, Support, Unsent, Verb,
};
use scsi::procedures::is_rejected_request;
use scsi::reservation::AttentionKind;
use std::collections::BTreeSet;

/// Maximum number of REGISTERs per challenge. Enough for 24 paths that each refuse once, or for a
/// few paths with keys left over from many incarnations.
const REGISTER_COMMANDS_MAX: usize = 48;

/// Number of times that all guesses may be refused before the nexus is assumed to have a foreign
/// registration.
const REFUSED_GUESS_PASSES_MAX: u32 = 3;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Registering {
    /// The ownership to resume, if the owner lost its registration in a power loss. Its deadline is
    /// not extended meanwhile.
    pub(super) retake: Option<Term>,
    key: Option<Key>,
    /// Paths that do not have the key yet.
    todo: Vec<PathId>,
    /// The replaced key of a previous incarnation.
    replaced: Option<Key>,
    /// Whether this node held the disk before anything was sent, and no twin's key is replaced.
    held: bool,
    /// The holder's key when registering began.
    first_holder: Option<Key>,
    /// The keys that were sent.
    pub(super) sent: Vec<Key>,
    /// Number of times that the disk rejected every candidate for the nexus's current key.
    exhausted: u32,
    /// The keys that this incarnation had sent when that last happened.
    sent_before_exhaustion: Vec<Key>,
    /// Whether the pass is waiting for new serials.
    needs_serials: bool,
    /// The paths tested in this pass for sharing another path's registration.
    tested_for_sharing: Vec<PathId>,
    /// The paths that have accepted a REGISTER in any pass.
    accepted: BTreeSet<PathId>,
    /// Whether one of those has since reported that its registration was preempted.
    was_preempted: bool,
}

impl Registering {
    pub(super) fn normalize(&mut self, now: Instant) {
        if let Some(term) = &mut self.retake {
            term.normalize(now);
        }
    }
}

impl Persistent {
    /// Registers all usable paths. The state has just been read.
    pub(super) fn register(&mut self, retake: Option<Term>) {
        let held = self.inherits_reservation();
        self.phase = Phase::Registering(Registering {
            retake,
            key: None,
            todo: Vec::new(),
            replaced: None,
            held,
            first_holder: self.seen.as_ref().and_then(|seen| seen.reservation?.key),
            sent: Vec::new(),
            exhausted: 0,
            sent_before_exhaustion: Vec::new(),
            needs_serials: false,
            tested_for_sharing: Vec::new(),
            accepted: BTreeSet::new(),
            was_preempted: false,
        });
        self.register_after_read();
    }

    /// Begins a new challenge while `key`, that of the last one, may still be registered.
    pub(super) fn register_in_place_of(&mut self, key: Key) {
        self.paths.clear_failures();
        self.register(None);
        if let Phase::Registering(registering) = &mut self.phase {
            registering.sent.push(key);
        }
    }

    /// Handles a state that was read during registration. An owner stops if another node holds the
    /// disk, because registering again would let its own in-flight writes through.
    pub(super) fn on_state_while_registering(&mut self, state: &PersistentState) {
        if let Some(key) = self.twin_that_has_won(state) {
            // Replacing that key would depose the twin. The next probe tests it with a canary.
            self.paths.forget(key);
            let wait = self.dispatch.config.times.challenge_wait;
            return self.leave(AfterLeaving::Rest(self.dispatch.now + wait));
        }
        let own = |key: &Key| self.key == Some(*key) || self.paths.own_keys().contains(key);
        let by_another = |held: &Reservation| held.key.is_some_and(|key| !own(&key));
        let is_peer = |key| matches!(self.owner_of(key), KeyOwner::Peer(_));
        let was_preempted = matches!(&self.phase, Phase::Registering(it) if it.was_preempted);
        match state.reservation.filter(by_another) {
            Some(held) if self.term().is_some() => self.depose(Some(held)),
            Some(held) if was_preempted && held.key.is_some_and(is_peer) => {
                self.on_race_lost(Some(held), None);
            }
            Some(_) | None => self.register_after_read(),
        }
    }

    /// Returns the holder's key if a twin has taken the disk since this challenger began to register.
    fn twin_that_has_won(&self, state: &PersistentState) -> Option<Key> {
        let (Phase::Registering(registering), key) = (&self.phase, state.reservation?.key?) else {
            return None;
        };
        let is_new = registering.first_holder != Some(key) && !registering.sent.contains(&key);
        let is_twins = self.owner_of(key) == KeyOwner::OwnNode && !self.twins.vouches_for(key);
        (is_new && is_twins && registering.retake.is_none()).then_some(key)
    }

    /// Starts registering all paths with a key that has never been used.
    pub(super) fn register_after_read(&mut self) {
        if self.refuse_for_old_writes() {
            return;
        }
        if let Phase::Registering(registering) = &self.phase
            && registering.sent.len() >= REGISTER_COMMANDS_MAX
        {
            self.give_up_registering("REGISTER was refused repeatedly");
            return;
        }
        let Some(key) = self.fresh_key() else {
            // More serials have been requested and will arrive as a separate input.
            if let Phase::Registering(registering) = &mut self.phase {
                registering.needs_serials = true;
            }
            return;
        };
        let mut todo = self.paths.trusted();
        if self.capabilities.host_registration {
            todo.truncate(1);
        }
        if todo.is_empty() {
            self.retry_later_with_reason("no path is usable");
            return;
        }
        self.key = Some(key);
        self.key_sent = 0;
        self.key_may_vanish = false;
        if let Phase::Registering(registering) = &mut self.phase {
            if registering.held || registering.retake.is_some() {
                self.twins.entitle(key, self.seen.as_ref());
            }
            registering.key = Some(key);
            registering.todo = todo;
            registering.tested_for_sharing.clear();
        }
        self.register_next_path();
    }

    /// Resumes a pass that was waiting for serials.
    pub(super) fn register_with_new_serials(&mut self) {
        if let Phase::Registering(registering) = &mut self.phase
            && std::mem::take(&mut registering.needs_serials)
        {
            self.register_after_read();
        }
    }

    pub(super) fn fresh_key(&mut self) -> Option<Key> {
        if !self.dispatch.is_enabled(Guard::FreshKeyForEachRegister) && self.key.is_some() {
            return self.key;
        }
        let seen = self
            .seen
            .as_ref()
            .filter(|_| self.dispatch.is_enabled(Guard::KeyUnlikeThoseSeen));
        self.serials.take(
            self.dispatch.config.cluster,
            self.dispatch.config.node,
            seen,
        )
    }

    /// Returns this incarnation's registered keys, once every guess has been refused. A late
    /// REGISTER may have given a nexus one of them after a conflict had ruled it out.
    ///
    /// Later keys are left out. Each pass would otherwise bring a new guess, and a challenger whose
    /// key keeps changing prevents every clean round of a live owner.
    fn keys_of_late_registers(&self) -> Vec<Key> {
        let (Phase::Registering(registering), Some(seen)) = (&self.phase, &self.seen) else {
            return Vec::new();
        };
        let keys = registering.sent_before_exhaustion.iter().copied();
        keys.filter(|key| seen.has_key(*key)).collect()
    }

    fn register_next_path(&mut self) {
        let mut further = self.keys_of_other_incarnations();
        further.extend(self.keys_of_late_registers());
        let options = self.register_options();
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        let Some(path) = registering.todo.first().copied() else {
            return;
        };
        if self.paths.shares_registration(path) && self.probe_shared_registration(path) {
            return;
        }
        let inherited = self.inherited_key_to_try(path);
        let existing = self
            .paths
            .next_reservation_key(path, self.seen.as_ref(), &further);
        let Some(existing) = existing else {
            self.on_all_guesses_refused(path);
            return;
        };
        if self.dispatch.is_busy(path) {
            self.retry_later_with_reason("the path is busy");
            return;
        }
        let existing = existing.or(inherited);
        let is_vacant = existing.is_none_or(|key| self.is_vacant(key));
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        if !is_vacant {
            // The key may be a live twin's, which needs a whole wait to notice its loss.
            registering.held = false;
            self.twins.revoke(registering.key);
        }
        registering.sent.extend(registering.key);
        self.key_sent += 1;
        let new = registering.key;
        let verb = if self.dispatch.is_enabled(Guard::ExistingKeyIsNamed) {
            Verb::Register {
                existing,
                new,
                options,
            }
        } else {
            Verb::RegisterIgnoringExisting { new, options }
        };
        self.send(path, verb);
    }

    /// Tests whether this path already has the key just registered on another path. Re-registering
    /// that key changes nothing if the nexus has it, and conflicts otherwise. Each path is tested
    /// once per pass. Returns `false` if no test was sent.
    fn probe_shared_registration(&mut self, path: PathId) -> bool {
        let Phase::Registering(registering) = &mut self.phase else {
            return false;
        };
        let Some(key) = registering.key else {
            return false;
        };
        let given = !self.paths.registered_with(key).is_empty();
        if !given || registering.tested_for_sharing.contains(&path) || self.dispatch.is_busy(path) {
            return false;
        }
        registering.tested_for_sharing.push(path);
        let verb = self.reregister_verb(key);
        self.send(path, verb);
        true
    }

    /// Handles the response to `test_shared`.
    fn on_shared_test_response(&mut self, path: PathId, answer: &Answer, sent_at: Instant) {
        let known = self.paths.shares_registration(path);
        let shares = matches!(answer, Answer::Done(_));
        self.paths.set_shares_registration(path, shares);
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        match registering.key {
            Some(key) if shares => {
                registering.todo.retain(|todo| *todo != path);
                self.paths.accept_term_key(path, key);
                self.dispatch.emit(Event::Registered { path, key });
                self.advance_registration(sent_at);
            }
            // The path no longer shares a registration, so register it like any other.
            Some(_) | None if known => self.register_next_path(),
            Some(_) | None => self.on_all_guesses_refused(path),
        }
    }

    fn advance_registration(&mut self, sent_at: Instant) {
        let Phase::Registering(registering) = &self.phase else {
            return;
        };
        if registering.todo.is_empty() {
            self.on_all_paths_registered(sent_at);
        } else {
            self.register_next_path();
        }
    }

    /// Returns whether another path is registered or still pending in this pass.
    fn has_other_paths(&self, path: PathId) -> bool {
        let Phase::Registering(registering) = &self.phase else {
            return false;
        };
        let given = |key| !self.paths.registered_with(key).is_empty();
        registering.todo.iter().any(|todo| *todo != path) || registering.key.is_some_and(given)
    }

    /// Skips a path on which the REGISTER was not performed, and continues with the others.
    fn skip_path(&mut self, path: PathId, sent_at: Instant) {
        self.paths.fail(path);
        if let Phase::Registering(registering) = &mut self.phase {
            registering.todo.retain(|todo| *todo != path);
        }
        self.advance_registration(sent_at);
    }

    /// Handles a nexus on which every guess conflicted. One of our REGISTERs may have taken effect
    /// late, so all guesses are retried a few times.
    fn on_all_guesses_refused(&mut self, path: PathId) {
        if self.probe_shared_registration(path) {
            return;
        }
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        registering.exhausted += 1;
        registering.sent_before_exhaustion = self.paths.own_keys();
        registering.sent_before_exhaustion.extend(&registering.sent);
        if registering.exhausted >= REFUSED_GUESS_PASSES_MAX {
            self.refuse(Refused::CannotRegister(self.explain_unknown_key()));
        } else {
            self.paths.allow_all_guesses(path);
            self.retry_later_with_reason("all candidate keys for the nexus were refused");
        }
    }

    /// Explains a nexus that has none of this node's keys, and so probably one of a peer's.
    fn explain_unknown_key(&self) -> String {
        const SHARED_NAME: &str = "another machine has the same initiator name or host ID, or is \
                                   a guest on the same host";
        let registrations = self.seen.iter().flat_map(|state| &state.registrations);
        let peers = registrations.filter_map(|one| match self.owner_of(one.key) {
            KeyOwner::Peer(node) => Some(node.0),
            KeyOwner::OwnNode | KeyOwner::Foreign => None,
        });
        let peers = Vec::from_iter(BTreeSet::from_iter(peers).iter().map(u8::to_string));
        if peers.is_empty() {
            return format!("the nexus is registered with an unknown key; perhaps {SHARED_NAME}");
        }
        format!(
            "the nexus still has a key of node {}, but this is node {}; either this host's node \
             number has changed, or {SHARED_NAME}",
            peers.join(" or "),
            self.dispatch.config.node.0
        )
    }

    /// Abandons the registration. The failure may be temporary, so a waiting contender retries.
    fn give_up_registering(&mut self, why: &str) {
        if self.dispatch.config.policy.wait && self.term().is_none() {
            self.on_race_lost(None, None);
        } else {
            self.refuse(Refused::CannotRegister(why.into()));
        }
    }

    /// Returns the registered keys that previous incarnations may have left on this node's nexuses.
    /// Includes foreign keys if those are to be evicted.
    pub(super) fn keys_of_other_incarnations(&self) -> Vec<Key> {
        let Some(state) = &self.seen else {
            return Vec::new();
        };
        let mut current_keys = self.paths.own_keys();
        if let Phase::Registering(registering) = &self.phase {
            current_keys.extend(&registering.sent);
        }
        let keys = state
            .registrations
            .iter()
            .map(|registration| registration.key);
        let keys = keys.filter(|key| !current_keys.contains(key));
        keys.filter(|key| match self.owner_of(*key) {
            KeyOwner::OwnNode => true,
            KeyOwner::Peer(_) => false,
            KeyOwner::Foreign => self.dispatch.config.policy.evict_foreign,
        })
        .collect()
    }

    /// Handles the response to a REGISTER.
    pub(super) fn on_register_response(
        &mut self,
        path: PathId,
        verb: &Verb,
        sent_at: Instant,
        answer: &Answer,
    ) {
        let accept_no_aptpl = self.dispatch.config.policy.accept_no_aptpl;
        let is_shared_test =
            matches!(verb, Verb::Register { existing, new, .. } if existing == new);
        if is_shared_test && matches!(answer, Answer::Done(_) | Answer::Conflict { .. }) {
            self.on_shared_test_response(path, answer, sent_at);
            return;
        }
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        match answer {
            Answer::Done(_) => {
                registering.todo.retain(|todo| *todo != path);
                registering.accepted.insert(path);
                if let Verb::Register {
                    existing: Some(old),
                    ..
                } = verb
                    && !registering.sent.contains(old)
                {
                    registering.replaced = Some(*old);
                }
                if let Some(key) = registering.key {
                    self.dispatch.emit(Event::Registered { path, key });
                }
                self.advance_registration(sent_at);
            }
            // Wrong guess, or not performed: retry with another guess and a fresh key.
            Answer::Conflict { .. } => self.read_state(),
            Answer::Attention(attention) => {
                registering.was_preempted |= registering.accepted.contains(&path)
                    && attention.kind() == AttentionKind::RegistrationsPreempted;
                self.read_state();
            }
            Answer::Refused(_)
                if is_rejected_request(answer) && accept_no_aptpl && !self.aptpl_refused =>
            {
                self.aptpl_refused = true;
                self.read_state();
            }
            Answer::Unsupported => self.refuse(Refused::Unsupported(verb.name().into())),
            Answer::Refused(_) | Answer::NotSent(Unsent::NoPath(_) | Unsent::NotPermitted(_)) => {
                if self.has_other_paths(path) {
                    self.skip_path(path, sent_at);
                } else {
                    self.retry_later(answer);
                }
            }
            // The disk is at fault, and not the nexus's key.
            Answer::OutcomeUnknown(_)
                if registering.sent.len() >= REGISTER_COMMANDS_MAX
                    && registering.retake.is_none() =>
            {
                self.give_up(&answer.to_string());
            }
            Answer::OutcomeUnknown(_) | Answer::NotSent(Unsent::Busy) => self.retry_later(answer),
        }
    }

    /// Continues once every path has the key. The challenge wait starts now, after the last GOOD
    /// has arrived.
    fn on_all_paths_registered(&mut self, sent_at: Instant) {
        let Phase::Registering(registering) = &mut self.phase else {
            return;
        };
        let Some(key) = registering.key else {
            return;
        };
        let retake = registering.retake.take();
        let replaced = registering.replaced;
        // Without APTPL, the previous incarnation may have taken the disk after a power loss
        // without waiting.
        let persists = !self.dispatch.config.policy.accept_no_aptpl
            || self.capabilities.aptpl_active == Support::Yes;
        self.may_hold = (registering.held && persists).then_some(key);
        self.sequence.failures = 0;
        if self.capabilities.host_registration {
            self.paths.set_all_registered(key);
        }
        for path in self.paths.newly_left_out(key) {
            let usable = false;
            self.dispatch.emit(Event::Path { path, usable });
        }
        let registered_at = if self.dispatch.is_enabled(Guard::WaitFromGood) {
            self.dispatch.now
        } else {
            sent_at
        };
        match retake {
            Some(term) => self.reserve_again(key, term),
            None => self.begin_challenge(Challenge::new(
                key,
                registered_at,
                self.dispatch.config.times.challenge_wait,
                replaced,
            )),
        }
    }
}
