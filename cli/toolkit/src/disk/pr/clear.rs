//! `clear`: removes the reservation and every registration.
//!
//! Only a registrant can send CLEAR. With `--unregistered`, this host first registers a temporary
//! key, and then waits as a challenger does. If the disk has a live owner, the owner removes the
//! key during the wait.

use super::action::{self, Operation, PreparedChange};
use super::actor::{self, Actor};
use crate::common::args::KeyArg;
use crate::common::clock;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::words::quoted;
use crate::disk::aptpl::Aptpl;
use crate::disk::change::{self, Change, Sender, Step};
use crate::disk::condition::{self, Admission, Condition};
use crate::disk::holder_times::HolderTimes;
use crate::disk::plan::{Consent, is_unstable_name};
use crate::disk::session::Session;
use crate::disk::{guard, view};
use quorum_arbiter::arbiter::lock_nexuses;
use quorum_arbiter::disk::classify::{KeyFormat, find_log};
use quorum_arbiter::host::host_files;
use quorum_arbiter::setup;
use quorum_protocol::arbitration::KeyParts;
use scsi::procedures::own::Attribution;
use scsi::procedures::temporary_key;
use scsi::reservation::{Key, PersistentState, Verb};
use scsi::session::Reading;
use std::collections::BTreeSet;
use std::fs::File;
use std::time::Duration;

/// The interval between reads of the disk's state while waiting for the holder to defend its
/// reservation.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which a holder is watched even if it needs less, or is other software.
const DEFAULT_WAIT: Duration = Duration::from_secs(7);

/// `qctl disk pr clear`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Every host loses its registration, and gets a unit attention. This host must be
registered, unless --unregistered is given.

--unregistered removes a stale reservation. It registers a temporary key and
waits for as long as a qctl holder needs to defend the disk; if neither its key
nor the disk's log reveals that, the command asks for --holder-times. If the
temporary key is removed, or anything else changes, the disk is in use and the
command exits with 107. A holder that never defends, such as fence_scsi, looks
the same dead or alive: make sure that it is down. A cluster's group does not
defend its data disks either, so those also need --group-is-down.

Examples:
  qctl disk pr clear DISK    prints what would happen, and a token
  qctl disk pr clear DISK --yes --if TOKEN
  qctl disk pr clear /dev/mapper/shelf1 /dev/mapper/shelf2 --unregistered")]
pub(super) struct Args {
    /// This host's key (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
    /// Remove a stale reservation without being registered, unless its holder defends it
    #[arg(long, conflicts_with = "key")]
    unregistered: bool,
    #[command(flatten)]
    holder_times: HolderTimes,
    /// The least time that the holder is given to defend [default: 7s]
    #[arg(long, value_name = "DURATION", requires = "unregistered",
          value_parser = crate::common::args::parse_positive_duration)]
    wait: Option<Duration>,
    /// Also clear a cluster's data disk: its group runs nowhere, and no node has writes for it
    #[arg(long, requires = "unregistered")]
    group_is_down: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Operation for Args {
    fn consent(&self) -> Option<&Consent> {
        Some(&self.consent)
    }

    fn accepts_any_nexus(&self, reading: &Reading) -> bool {
        let is_own = |own: &Attribution| matches!(own, Attribution::Path(_));
        self.unregistered && !reading.own.iter().any(is_own)
    }

    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let disk = session.name().to_owned();
        let mut prepared = PreparedChange {
            losses: describe_losses(reading),
            refusals: guard::in_use_refusals(&session.disk),
            ..Change {
                name: "PR CLEAR",
                steps: Vec::new(),
                expectation: Box::new(move |after| verify_cleared(after, &disk)),
                spc2: false,
                remarks: session.disk.remarks.clone(),
            }
            .into()
        };
        if self.unregistered {
            self.prepare_challenge(session, reading, &mut prepared)?;
        } else {
            let actor =
                actor::find(session, reading, self.key.as_ref()).map_err(|mut failure| {
                    failure.next += "\nor add --unregistered to remove a stale reservation";
                    failure
                })?;
            prepared.change.steps.push(clear_step(actor));
        }
        Ok(prepared)
    }

    fn send(&self, sender: &mut Sender<'_>, prepared: &PreparedChange) -> Result<(), Failure> {
        let steps = &prepared.change.steps;
        let (true, Some((last, register))) = (self.unregistered, steps.split_last()) else {
            return action::send_steps(sender, steps);
        };
        let Verb::Clear { key } = last.verb else {
            unreachable!("the last step is CLEAR")
        };
        let before = sender.read()?.state;
        if let Some(step) = register.first()
            && let Err(failure) = sender.send(step)
        {
            let (actor, _locks) = registered_actor(sender, step.path, failure)?;
            self.await_defence(sender, actor.key, &before)?;
            return sender.send(&clear_step(actor));
        }
        let cleared = self.await_defence(sender, key, &before);
        let cleared = cleared.and_then(|()| sender.send(last));
        cleared.map_err(|failure| match register.first() {
            Some(step) => remove_temporary_key(sender, step, failure),
            None => failure,
        })
    }
}

impl Args {
    /// Returns how long the holder is given to defend the disk.
    fn defence_wait_time(
        &self,
        session: &mut Session,
        state: &PersistentState,
    ) -> Result<Duration, Failure> {
        let Some(held) = state.reservation else {
            return Ok(Duration::ZERO);
        };
        let least = self.wait.unwrap_or(DEFAULT_WAIT);
        let Some(holder) = held.key.filter(|key| KeyParts::decode(*key).is_some()) else {
            return Ok(least);
        };
        let timeout = session.timeout();
        let log = find_log(&mut session.disk, timeout);
        Ok(least.max(self.holder_times.wait_for(holder, None, log.as_ref())?))
    }

    /// Adds the steps of `--unregistered`. A path that is known to be registered uses its own key.
    fn prepare_challenge(
        &self,
        session: &mut Session,
        reading: &Reading,
        prepared: &mut PreparedChange,
    ) -> Result<(), Failure> {
        let (state, change) = (&reading.state, &mut prepared.change);
        if state.registrations.is_empty() {
            refuse_scsi2_reservation(session)?;
            let remark = "the disk has no reservation and no registration: nothing to send";
            change.remarks.push(remark.to_owned());
            return Ok(());
        }
        let mut keys = state.registrations.iter().map(|entry| entry.key);
        if let Some(key) = keys.find(|key| KeyFormat::of(*key) == Some(KeyFormat::DataDisk))
            && !self.group_is_down
            && prepared.refusals.is_empty()
        {
            prepared.refusals.push(format!("{key} looks like the key of a cluster's group, which may be running and does not defend its data disks"));
            let remedy = "release the disk through its cluster: qctl group stop GROUP\n\
                if that cluster is gone, and the group's last node is off or has rebooted, add --group-is-down";
            prepared.remedy = Some(remedy.to_owned());
        }
        let found = actor::find(session, reading, None).ok();
        if let Some(actor) = certain_actor(session, reading) {
            // An arbiter running on this same nexus would not defend the disk by removing our key,
            // because it uses the same key.
            let holds = state.reservation.and_then(|held| held.key) == Some(actor.key);
            if holds && prepared.refusals.is_empty() {
                prepared.remedy = Some(
                    "stop the program that uses the reservation, or omit --unregistered".to_owned(),
                );
                let why = format!("this host holds the reservation, as {}", actor.key);
                prepared.refusals.push(why);
            }
            change.steps.push(clear_step(actor));
        } else {
            let key = temporary_key::unused_key(state);
            let verb = Verb::register(None, Some(key), Aptpl::preserving_current(session)?.bit);
            // If a path's registration is uncertain, use that path. REGISTER returns a conflict if
            // the path's current session is already registered.
            let path = found.map_or(0, |actor| actor.path);
            change.steps = vec![Step { path, verb }, clear_step(Actor { path, key })];
        }
        if state.reservation.is_some() && prepared.refusals.is_empty() {
            change.remarks.push(format!(
                "the holder has {:?} to defend its reservation before CLEAR is sent; a holder that never defends, such as fence_scsi, loses the disk even if it is alive",
                self.defence_wait_time(session, state)?
            ));
        }
        Ok(())
    }

    /// Polls the disk until the challenge period ends. Fails as soon as the disk shows that another
    /// host has acted.
    fn await_defence(
        &self,
        sender: &mut Sender<'_>,
        key: Key,
        before: &PersistentState,
    ) -> Result<(), Failure> {
        let wait = self.defence_wait_time(sender.session, before)?;
        let end = clock::since_boot() + wait;
        let others = |state: &PersistentState| {
            let keys = state.registrations.iter().map(|entry| entry.key);
            let mut keys: Vec<Key> = keys.filter(|other| *other != key).collect();
            keys.sort_unstable();
            (keys, state.reservation)
        };
        loop {
            // Send the last read after the challenge period has ended. Only that read shows that
            // our key stayed registered for the whole period.
            let left = end.saturating_sub(clock::since_boot());
            let state = sender.read()?.state;
            let (exit, why) = if sender.interrupts.is_interrupted() {
                (Exit::Aborted, "interrupted")
            } else if !state.has_key(key) {
                let why = "the holder is alive and defends the disk: it removed this host's key";
                (Exit::Unsafe, why)
            } else if others(&state) != others(before) {
                let why = "another host is using the disk: its registrations have just changed";
                (Exit::Unsafe, why)
            } else if left.is_zero() {
                return Ok(());
            } else {
                sender.interrupts.wait(left.min(POLL_INTERVAL));
                continue;
            };
            let disk = quoted(sender.session.name());
            return Err(Failure::new(
                exit,
                format!("PR CLEAR was not sent: {why}"),
                format!("qctl disk show {disk}   (shows who holds the disk)"),
            ));
        }
    }
}

/// Returns the command that clears the disk from this host. `needs_times` adds placeholders for
/// the holder's settings.
pub(in crate::disk) fn clear_command(
    session: &Session,
    reading: &Reading,
    needs_times: bool,
) -> String {
    let option = if is_certain_holder(session, reading) {
        ""
    } else if needs_times {
        " --unregistered --holder-times TIMES --holder-cluster NAME"
    } else {
        " --unregistered"
    };
    let wwid = session.disk.identity.wwid.as_ref();
    let wwid = wwid.filter(|_| is_unstable_name(session.name()));
    let wwid = wwid.map_or_else(String::new, |wwid| format!(" --wwid {}", quoted(wwid)));
    format!(
        "qctl disk pr clear {}{option}{wwid} --yes",
        quoted(session.name())
    )
}

/// Returns whether this host is known to hold the reservation, and so clears it without a wait.
pub(in crate::disk) fn is_certain_holder(session: &Session, reading: &Reading) -> bool {
    certain_actor(session, reading).is_some_and(|actor| reading.state.is_held_by(actor.key))
}

/// Returns a path of this host that is known to be registered.
fn certain_actor(session: &Session, reading: &Reading) -> Option<Actor> {
    let found = actor::find(session, reading, None).ok();
    found.filter(|actor| !session.may_be_unregistered(reading, actor.path))
}

/// Fails if another nexus has a SCSI-2 reservation. Some targets then report an empty state, and
/// CLEAR cannot remove the reservation.
fn refuse_scsi2_reservation(session: &mut Session) -> Result<(), Failure> {
    let (admission, attentions) = condition::probe_admission(session, 0);
    session.carry_over_attentions(attentions);
    if admission != Admission::ShutOut {
        return Ok(());
    }
    let disk = session.name();
    Err(Failure::new(
        Exit::Conflict,
        format!("another nexus has a SCSI-2 reservation on {disk}, which CLEAR does not remove"),
        "release the reservation from the host that holds it; if that host is down, use `qctl disk reset`",
    ))
}

/// Finds the key to use for CLEAR after the disk refused to register the temporary key on `path`. A
/// reservation conflict means that the path's current session is already registered.
///
/// An arbiter on this host would not defend the disk against its own key. If that key holds the
/// reservation, the result therefore includes the locks that prove that no arbiter runs here.
fn registered_actor(
    sender: &mut Sender<'_>,
    path: usize,
    mut failure: Failure,
) -> Result<(Actor, Vec<File>), Failure> {
    if failure.exit != Exit::Conflict {
        return Err(failure);
    }
    failure.next = "if this host is registered, use --key instead".to_owned();
    let Ok(reading) = sender.read() else {
        return Err(failure);
    };
    let reported = actor::find(sender.session, &reading, None).ok();
    let Some(actor) = reported.or_else(|| probe_own_key(sender, path, &reading.state)) else {
        return Err(failure);
    };
    if reading.state.reservation.and_then(|held| held.key) != Some(actor.key) {
        return Ok((actor, Vec::new()));
    }
    let locks = match KeyParts::decode(actor.key) {
        Some(_) => lock_out_arbiters(sender.session),
        None => Err("the program that uses it may be running".to_owned()),
    };
    let key = actor.key;
    locks.map(|locks| (actor, locks)).map_err(|why| {
        Failure::new(
            Exit::Unsafe,
            format!(
                "PR CLEAR was not sent: this host is registered, its key {key} holds the \
                 reservation, and {why}"
            ),
            format!("stop that program; then replace --unregistered by --key {key}"),
        )
    })
}

/// Finds the key of `path` on a disk that does not report it. Replacing a key by itself changes
/// nothing, and succeeds only on a path that has the key.
fn probe_own_key(sender: &mut Sender<'_>, path: usize, state: &PersistentState) -> Option<Actor> {
    let aptpl = Aptpl::preserving_current(sender.session).ok()?.bit;
    let keys = BTreeSet::from_iter(state.registrations.iter().map(|entry| entry.key));
    let key = keys.into_iter().find(|key| {
        let verb = Verb::register(Some(*key), Some(*key), aptpl);
        sender.send(&Step { path, verb }).is_ok()
    })?;
    Some(Actor { path, key })
}

fn lock_out_arbiters(session: &Session) -> Result<Vec<File>, String> {
    let disk = &session.disk;
    let directories = setup::directories(disk, host_files().as_deref());
    let (_, runtime_dir) = directories.map_err(|error| error.to_string())?;
    let nexuses = Vec::from_iter(disk.paths.iter().flat_map(|path| path.lock_names.clone()));
    let wwid = setup::name_in_files(disk, &runtime_dir);
    lock_nexuses(&runtime_dir, &wwid, &nexuses).map_err(|error| error.to_string())
}

const fn clear_step(Actor { path, key }: Actor) -> Step {
    Step {
        path,
        verb: Verb::Clear { key },
    }
}

/// Removes the temporary key after a failed clear. `registered` is the step that added the key.
fn remove_temporary_key(
    sender: &mut Sender<'_>,
    registered: &Step,
    mut failure: Failure,
) -> Failure {
    let Verb::Register { new: Some(key), .. } = registered.verb else {
        unreachable!("the first step registers")
    };
    if failure.outcome == Outcome::None {
        failure.outcome = Outcome::Done;
    }
    if sender.read().is_ok_and(|now| !now.state.has_key(key)) {
        return failure;
    }
    let withdrawn = Aptpl::preserving_current(sender.session).and_then(|aptpl| {
        sender.send(&Step {
            path: registered.path,
            verb: Verb::register(Some(key), None, aptpl.bit),
        })
    });
    if withdrawn.is_err() {
        let disk = quoted(sender.session.name());
        failure.next += &format!("\nqctl disk check {disk} --cleanup   (removes the key {key})");
    }
    failure
}

fn describe_losses(reading: &Reading) -> Vec<String> {
    let held = reading.state.reservation.as_ref();
    let mut losses: Vec<String> = reading
        .entries()
        .map(|(entry, own)| {
            let whose = match own {
                Attribution::Path(_) => " (this host)",
                Attribution::Other | Attribution::Unknown => "",
            };
            let nexus = view::describe_nexus(entry);
            format!("{} at {nexus}{whose} loses its registration", entry.key)
        })
        .collect();
    if held.is_some() {
        let held = view::describe_reservation(held);
        losses.push(format!(
            "the reservation is removed: {held}; any host can write"
        ));
    }
    losses
}

fn verify_cleared(after: &Condition, disk: &str) -> Result<(), Failure> {
    let state = &change::require_read_back(after, disk)?.state;
    // Other hosts may register again immediately, so finding their keys does not mean that the
    // clear failed.
    let mut keys = state.registrations.iter().map(|entry| entry.key);
    let what = if state.reservation.is_some() {
        let held = view::describe_reservation(state.reservation.as_ref());
        format!("a reservation exists (another host may have just taken it): {held}")
    } else if let Some(key) = keys.find(|key| temporary_key::is_temporary(*key)) {
        format!("the temporary key {key} is still registered")
    } else {
        return Ok(());
    };
    Err(change::read_back_mismatch(&what, disk))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::session::sessions;
    use scsi::disk::{Usage, UsageKind};
    use scsi::reservation::{NexusId, ReservationType};
    use scsi::wire::transport_id::TransportId;

    /// Prepares `clear --unregistered` on the holder, after `alter` has changed the session.
    fn prepare_unregistered_clear(alter: impl FnOnce(&mut Session)) -> PreparedChange {
        let directory = tempfile::tempdir().unwrap();
        let mut session = sessions::open_multipath_session(directory.path(), &["a"]);
        let (key, kind) = (Key::new(0xa).unwrap(), ReservationType::WriteExclusive);
        let _answer = session.perform(0, &Verb::register(None, Some(key), false));
        let _answer = session.perform(0, &Verb::Reserve { key, kind });
        alter(&mut session);
        let reading = session.read().unwrap();
        assert!(reading.state.is_held_by(key));
        let command = <Args as clap::Args>::augment_args(clap::Command::new("clear"));
        let matches = command.get_matches_from(["clear", "--unregistered"]);
        let args = <Args as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
        args.prepare(&mut session, &reading).ok().unwrap()
    }

    #[test]
    fn a_disk_in_use_is_refused() {
        let prepared = prepare_unregistered_clear(|session| {
            session.disk.usages.push(Usage {
                node: "/dev/sdb".to_owned(),
                kind: UsageKind::Swap,
            });
        });
        assert_eq!(
            prepared.refusals,
            ["this disk is in use on this host: /dev/sdb is in use as swap"]
        );
    }

    #[test]
    fn a_path_that_does_not_know_its_isid_registers_a_temporary_key() {
        let prepared = prepare_unregistered_clear(|session| {
            let Some(NexusId::Scsi {
                initiator: TransportId::Iscsi { isid, .. },
                ..
            }) = &mut session.disk.paths[0].nexus
            else {
                panic!("an emulated disk has an iSCSI nexus");
            };
            *isid = None;
        });
        assert!(prepared.refusals.is_empty());
        let first = &prepared.change.steps[0].verb;
        assert!(matches!(first, Verb::Register { existing: None, .. }));
    }
}
