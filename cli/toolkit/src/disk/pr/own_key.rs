//! Preempts this host's own key. This removes the key from nexuses that can no longer send
//! commands, such as a dead path or a session from before a reboot.
//!
//! | the reservation | commands |
//! |---|---|
//! | held under the key | PREEMPT of the key: the sender stays registered and becomes the holder |
//! | any other, or none | REGISTER a temporary key, PREEMPT the old one, REGISTER it again |
//!
//! The temporary key is needed for two reasons. A PREEMPT that takes over no reservation also
//! unregisters its sender (SPC-4 5.13.11.2.5). An All Registrants reservation would also end when
//! its last registrant is removed. With either command sequence, the host's other paths lose their
//! registrations and must register again.

use super::action::PreparedChange;
use super::actor::Actor;
use super::{hold, register};
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::aptpl::Aptpl;
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::session::Session;
use crate::disk::{guard, view};
use scsi::disk::AccessMethod;
use scsi::iscsi::initiator::{PORTALS_MAX, verbs_isid};
use scsi::procedures::own;
use scsi::procedures::own::Attribution;
use scsi::procedures::temporary_key;
use scsi::reservation::{Key, NexusId, RegisterOptions, Registration, ReservationType, Verb};
use scsi::session::Reading;

/// One preemption of this host's own key.
pub(super) struct OwnPreempt<'a> {
    pub(super) session: &'a Session,
    pub(super) reading: &'a Reading,
    /// The path that keeps the key.
    pub(super) actor: Actor,
    /// The reservation type to hold afterwards, or `None` to keep the current type.
    pub(super) kind: Option<ReservationType>,
    pub(super) abort: bool,
    pub(super) aptpl: Aptpl,
}

impl OwnPreempt<'_> {
    /// Prepares the whole change: preempt, then register every working path.
    pub(super) fn prepare(&self, name: &'static str) -> PreparedChange {
        let (actor, kind, takes) = (self.actor, self.kind(), self.takes_reservation());
        let mut steps = self.preempt_steps();
        steps.extend(self.register_steps());
        let paths: Vec<usize> = steps.iter().map(|step| step.path).collect();
        let working = self.session.working_paths().len();
        // The kernel's ioctls hide how many paths a multipath map has.
        let knows_paths = self.session.disk.paths[actor.path].way != AccessMethod::IocPr;
        let disk = self.session.name().to_owned();
        let expectation = move |after: &Condition| {
            let reading = change::require_read_back(after, &disk)?;
            let with_key = || {
                reading
                    .entries()
                    .filter(|(entry, _)| entry.key == actor.key)
            };
            let is_stale = |own| {
                own == Attribution::Other || matches!(own, Attribution::Path(p) if p >= working)
            };
            if with_key().any(|(_, own)| is_stale(own))
                || knows_paths && with_key().count() > working
            {
                let what = format!("{} is still registered at another nexus", actor.key);
                return Err(change::read_back_mismatch(&what, &disk));
            }
            register::verify_registered(after, actor.key, &paths, &disk)?;
            if takes {
                hold::verify_held(after, actor, kind, &disk)?;
            }
            Ok(())
        };
        let change = Change {
            name,
            steps,
            expectation: Box::new(expectation),
            spc2: false,
            remarks: self.session.disk.remarks.clone(),
        };
        PreparedChange {
            losses: self.describe_losses(),
            refusals: guard::in_use_refusals(&self.session.disk),
            aptpl: Some(self.aptpl),
            ..change.into()
        }
    }

    /// Returns the commands that leave the key registered only on the sending path.
    pub(super) fn preempt_steps(&self) -> Vec<Step> {
        let Actor { path, key } = self.actor;
        let preempt = |sender| Verb::Preempt {
            key: sender,
            victim: Some(key),
            kind: self.kind(),
            abort: self.abort,
        };
        let replace = |existing, new| Verb::Register {
            existing: Some(existing),
            new: Some(new),
            options: register::options_for(self.reading, path, &self.aptpl),
        };
        let verbs = if self.takes_reservation() {
            vec![preempt(key)]
        } else if self.registrations().count() > 1 {
            let temporary = temporary_key::unused_key(&self.reading.state);
            vec![
                replace(key, temporary),
                preempt(temporary),
                replace(temporary, key),
            ]
        } else {
            Vec::new()
        };
        verbs.into_iter().map(|verb| Step { path, verb }).collect()
    }

    /// Returns the commands that register the key on the other working paths.
    pub(super) fn register_steps(&self) -> Vec<Step> {
        register_other_paths(self.session, self.reading, self.actor, &self.aptpl)
    }

    fn takes_reservation(&self) -> bool {
        let held = self.reading.state.reservation;
        held.is_some_and(|held| held.key == Some(self.actor.key))
    }

    fn kind(&self) -> ReservationType {
        let in_force = self.reading.state.reservation.map(|held| held.kind);
        (self.kind.or(in_force)).unwrap_or(ReservationType::WriteExclusive)
    }

    fn registrations(&self) -> impl Iterator<Item = (&Registration, Attribution)> {
        let key = self.actor.key;
        let entries = self.reading.entries();
        entries.filter(move |(entry, _)| entry.key == key)
    }

    fn describe_losses(&self) -> Vec<String> {
        let Actor { path, key } = self.actor;
        let paths = &self.reading.paths;
        let has_twin = |own| has_duplicate_session(self.session, self.reading, key, own);
        let others = self
            .registrations()
            .filter(|(_, own)| *own != Attribution::Path(path) || has_twin(*own));
        let mut losses: Vec<String> = others
            .map(|(entry, own)| {
                let fate = match own {
                    _ if has_twin(own) => {
                        "(this host) loses its registration, unless it is the current session"
                            .to_owned()
                    }
                    Attribution::Path(other) if self.session.working_paths().contains(&other) => {
                        format!(
                            "(this host, {}) loses its registration, and is registered again",
                            paths[other]
                        )
                    }
                    Attribution::Unknown => {
                        "loses its registration, unless it is a working path of this host"
                            .to_owned()
                    }
                    _ if is_dead_path(self.session, entry, own) => {
                        "(this host, a path that is down) loses its registration".to_owned()
                    }
                    Attribution::Path(_) | Attribution::Other => {
                        "(an old session, or another host with this key) loses its registration"
                            .to_owned()
                    }
                };
                format!("{key} at {} {fate}", view::describe_nexus(entry))
            })
            .collect();
        if self.takes_reservation() {
            losses.push(format!(
                "the reservation passes to {} without a gap, as {}",
                paths[path],
                self.kind().full_name()
            ));
        }
        losses
    }
}

/// Registers the actor's key on the other working paths, after a PREEMPT has removed it from them.
///
/// Targets differ in which of a host's registrations survive that PREEMPT, so the commands ignore
/// any existing key.
pub(super) fn register_other_paths(
    session: &Session,
    reading: &Reading,
    actor: Actor,
    aptpl: &Aptpl,
) -> Vec<Step> {
    let options: RegisterOptions = register::options_for(reading, actor.path, aptpl);
    if aptpl.capabilities.host_registration {
        return Vec::new();
    }
    // With the kernel's ioctls, one path stands for all paths of a multipath map.
    let is_map = session.disk.paths[actor.path].way == AccessMethod::IocPr;
    let paths = session
        .working_paths()
        .filter(|path| is_map || *path != actor.path);
    let verb = Verb::RegisterIgnoringExisting {
        new: Some(actor.key),
        options,
    };
    let step = |path| Step {
        path,
        verb: verb.clone(),
    };
    paths.map(step).collect()
}

/// Returns whether the registration certainly belongs to a path of this host that is down.
pub(super) fn is_dead_path(session: &Session, entry: &Registration, own: Attribution) -> bool {
    match own {
        Attribution::Path(path) => !session.working_paths().contains(&path),
        // The list of paths omits unreachable portals. A session to an unreachable portal can still
        // be recognised by its fixed name.
        Attribution::Other => {
            let first = &session.disk.paths[0];
            let (Some((ours, _)), Some((theirs, Some(isid)))) = (
                own::iscsi_port(first.nexus.as_ref()),
                own::iscsi_port(entry.nexus.as_ref()),
            ) else {
                return false;
            };
            let mut portals = (0..=u8::MAX).take(PORTALS_MAX);
            // If every portal in the URL works, the session belongs to a portal that the URL omits.
            first.way == AccessMethod::Iscsi
                && session.lacks_paths()
                && ours.eq_ignore_ascii_case(theirs)
                && portals.any(|portal| verbs_isid(portal).0 == isid)
        }
        Attribution::Unknown => false,
    }
}

/// Returns whether the registration is known to belong to another initiator, rather than to a dead
/// path or an old session of this host.
pub(super) fn is_foreign(session: &Session, entry: &Registration, own: Attribution) -> bool {
    let paths = &session.disk.paths;
    let has_our_name = own::iscsi_port(entry.nexus.as_ref()).is_some_and(|(theirs, _)| {
        let mut ports = paths
            .iter()
            .filter_map(|path| own::iscsi_port(path.nexus.as_ref()));
        ports.any(|(ours, _)| ours.eq_ignore_ascii_case(theirs))
    });
    // If the kernel manages the disk, a missing path may use an initiator port that no known path
    // uses.
    let knows_initiators = !session.lacks_paths()
        || paths[0].way == AccessMethod::Iscsi
        || matches!(entry.nexus, Some(NexusId::Nvme { .. }));
    own == Attribution::Other && !has_our_name && knows_initiators
}

/// Returns whether several sessions with this key match the same path. At most one of them is the
/// path's current session, and the disk does not show which.
pub(super) fn has_duplicate_session(
    session: &Session,
    reading: &Reading,
    key: Key,
    own: Attribution,
) -> bool {
    let Attribution::Path(path) = own else {
        return false;
    };
    let twins = reading.entries().filter(|(entry, other)| {
        entry.key == key
            && *other == own
            && own::may_be_earlier_session(&session.disk.paths[path], entry)
    });
    twins.count() > 1
}

/// Returns whether this key is registered only on this host's paths, at least one of which is dead.
/// Preempting the key then affects no other host, and needs no confirmation.
pub(super) fn is_only_on_own_paths(session: &Session, reading: &Reading, key: Key) -> bool {
    let with_key = || reading.entries().filter(|(entry, _)| entry.key == key);
    with_key().any(|(entry, own)| is_dead_path(session, entry, own))
        && with_key().all(|(entry, own)| {
            matches!(own, Attribution::Path(_)) || is_dead_path(session, entry, own)
        })
}

/// Returns the command line that takes `key` back from other nexuses.
pub(super) fn reclaim_command_line(disk: &str, key: Key) -> String {
    format!(
        "qctl disk pr preempt {} --own-key --key {key}",
        quoted(disk)
    )
}

/// Returns the next step to suggest when another initiator shares the key. Preempting the key would
/// also affect that initiator.
pub(super) fn shared_key_advice(disk: &str, key: Key) -> String {
    format!(
        "qctl disk show {}   (another initiator has {key}: release or unregister it there)",
        quoted(disk)
    )
}

/// Returns the next steps to suggest when this host cannot use any of the nexuses that registered
/// the key.
pub(super) fn key_removal_advice(disk: &str, key: Key) -> String {
    let name = quoted(disk);
    format!(
        "only if no other host uses {key}, and that nexus is a dead path or an old session:\n\
         qctl disk pr register {name} --key {key}\n{}\nqctl disk pr unregister {name} --key {key}",
        reclaim_command_line(disk, key)
    )
}

/// Returns a remark for each key registered on a dead path of this host, except `key`.
pub(super) fn old_key_remarks(session: &Session, reading: &Reading, key: Key) -> Vec<String> {
    let mut old: Vec<Key> = (reading.entries())
        .filter(|(entry, own)| entry.key != key && is_dead_path(session, entry, *own))
        .map(|(entry, _)| entry.key)
        .collect();
    old.sort_unstable();
    old.dedup();
    let remark = |old| old_key_remark(session, old, key);
    old.into_iter().map(remark).collect()
}

/// Returns the remark for a path that is down while this host's key changes from `old` to `key`.
pub(super) fn old_key_remark(session: &Session, old: Key, key: Key) -> String {
    format!(
        "a path that is down keeps the old key {old}, so preempting {key} does not fence that path; to remove the old key, run `qctl disk pr preempt {} --own-key --victim {old} --key {key}`",
        quoted(session.name())
    )
}

/// Fails if the sending path is known not to have its key registered, because only a registrant can
/// preempt.
pub(super) fn refuse_unregistered(
    session: &Session,
    reading: &Reading,
    Actor { path, key }: Actor,
) -> Result<(), Failure> {
    let may_be_ours = |own| own == Attribution::Path(path) || own == Attribution::Unknown;
    if (reading.entries()).any(|(entry, own)| entry.key == key && may_be_ours(own)) {
        return Ok(());
    }
    let disk = session.name();
    Err(Failure::new(
        Exit::Conflict,
        format!("this host is not registered with {key} on {disk}"),
        format!("qctl disk pr register {} --key {key}", quoted(disk)),
    ))
}

/// Refuses `--type` for a PREEMPT that cannot change the reservation type.
pub(super) fn refuse_type_change(
    reading: &Reading,
    key: Key,
    kind: Option<ReservationType>,
) -> Result<(), Failure> {
    let held = reading.state.reservation;
    match (kind, held) {
        (Some(kind), Some(held)) if held.key != Some(key) && held.kind != kind => {
            Err(Failure::usage(
                format!(
                    "preempting {key} cannot change the type; current reservation: {}",
                    view::describe_reservation(Some(&held))
                ),
                "--victim holder takes the reservation over with the new type",
            ))
        }
        (Some(kind), None) => Err(Failure::usage(
            format!("preempting {key} cannot change the type: there is no reservation"),
            format!(
                "omit --type; to reserve the disk, run `qctl disk pr reserve DISK --type {kind}`"
            ),
        )),
        _ => Ok(()),
    }
}
