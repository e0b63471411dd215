//! The fence agent, which controls write access with a Write Exclusive, Registrants Only
//! reservation.
//!
//! ```text
//!   on       on the node itself: registers its key on every path, reserves if unreserved
//!   off      on another node: removes the node's key and aborts its commands
//!   status   checks whether the node's key is registered
//!   monitor  checks that the disk responds and that this node has access
//! ```
//!
//! Invariants:
//! * Success is reported only after the state has been read back.
//! * Only a known node is reported as fenced, and not while it may write under another key or
//!   because a disk has no reservation.
//! * A fenced node cannot fence another node, and is not unfenced while it has old data to write.
//! * A lack of APTPL never stops fencing, nor unfencing on a disk that the cluster has reserved.
//! * Disks are processed in order, and the action stops at the first disk that is lost. If two
//!   nodes fence each other, one therefore wins on all disks.

use super::note::{self, UnfenceRecord};
use super::parameters::Args;
use super::strangers::{ClusterKeys, Members};
use super::{metadata, runtime_dir};
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::words::quoted;
use crate::common::{Context, output};
use crate::disk::aptpl;
use crate::disk::session::Session;
use quorum_arbiter::setup::{SetupError, end_local_writes};
use scsi::DiskError;
use scsi::procedures::fence::is_lio;
use scsi::procedures::own::Attribution;
use scsi::procedures::registration::{ExistingKey, Host};
use scsi::reservation::{Key, PersistentState, ReservationType, Support};
use scsi::session::Reading;
use std::time::Duration;

/// Timeout for disk commands. By default, Pacemaker allows a minute for a whole action.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The reservation type, under which only registrants may write.
const RESERVATION_TYPE: ReservationType = ReservationType::WriteExclusiveRegistrantsOnly;

/// What an operator adds to accept a disk without APTPL.
const APTPL_CONSENT: &str = "the parameter accept_no_aptpl=1";

/// Runs the requested action. Exit codes follow the fence agent API: 0 for success or on, 2 for
/// off, and 1 otherwise.
pub(super) fn run(args: Args, context: &mut Context) -> Result<Exit, Failure> {
    let args = args.or_read_from_stdin()?;
    context.global.trace |= args.verbose;
    // Actions are case-insensitive, as in other agents and their callers.
    let action = args.action.as_deref().unwrap_or("off");
    match action.to_ascii_lowercase().as_str() {
        "metadata" => {
            context
                .output
                .print_raw(metadata::FENCE_AGENT_XML.as_bytes())?;
            Ok(Exit::Done)
        }
        "validate-all" => args.validate().map(|()| Exit::Done),
        "on" => Agent::run(&args, context, Agent::on),
        "off" => Agent::run(&args, context, Agent::off),
        "status" => Agent::run(&args, context, Agent::status),
        "monitor" => Agent::run(&args, context, Agent::monitor),
        other => Err(Failure::usage(
            format!("unrecognised action {other:?}"),
            "valid actions are `on`, `off`, `status`, `monitor`, `validate-all` and `metadata`; this agent does not reboot fenced nodes",
        )),
    }
}

/// A fence agent's exit code for a node that is off.
const EXIT_NODE_OFF: Exit = Exit::NotReady;

fn open(disk: &str, context: &Context) -> Result<(Session, Reading), Failure> {
    let disk = Session::disk_arg(disk.to_owned(), COMMAND_TIMEOUT);
    let mut session = Session::open_to_change(&disk, context)?;
    let reading = session.read()?;
    Ok((session, reading))
}

fn read(disk: &str, context: &Context) -> Result<(Session, Reading), Failure> {
    let disk = Session::disk_arg(disk.to_owned(), COMMAND_TIMEOUT);
    let mut session = Session::open_to_inspect(&disk, context)?;
    let reading = session.read()?;
    Ok((session, reading))
}

/// The state of one action.
struct Agent<'a> {
    args: &'a Args,
    disks: Vec<String>,
    members: Members,
    context: &'a mut Context,
}

/// A disk on which a node's key is not registered.
struct Absence {
    state: PersistentState,
    /// This node's key.
    own: Option<Key>,
    /// Whether the absent key is known to have been registered.
    was_seen: bool,
}

impl<'a> Agent<'a> {
    /// Runs an action. Every failure exits with 1, because Pacemaker distinguishes only success
    /// from failure, and operators read the message.
    fn run(
        args: &'a Args,
        context: &'a mut Context,
        action: fn(&mut Self) -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        args.validate()?;
        let mut agent = Self {
            args,
            disks: args.disks()?,
            members: Members::find(args)?,
            context,
        };
        action(&mut agent).map_err(|failure| Failure {
            exit: Exit::Usage,
            ..failure
        })
    }

    fn on(&mut self) -> Result<Exit, Failure> {
        let (key, (_, power_wait)) = (self.args.node_key()?, self.args.waits()?);
        // A node that one disk refuses stays fenced from all. `unfence` checks the first itself.
        for disk in self.disks.iter().skip(1) {
            if let Ok((session, reading)) = read(disk, self.context) {
                refuse_old_data(&session, &reading, stored_record(&session))?;
            }
        }
        for disk in &self.disks {
            self.unfence(disk, key)?;
        }
        std::thread::sleep(power_wait);
        Ok(Exit::Done)
    }

    fn off(&mut self) -> Result<Exit, Failure> {
        let (victim, (delay, power_wait)) = (self.args.node_key()?, self.args.waits()?);
        std::thread::sleep(delay);
        // A stranger's key on one disk must not leave the victim's key on the others.
        let mut absences = Vec::new();
        for disk in &self.disks {
            let (mut session, reading) = open(disk, self.context)?;
            absences.push(fence_node(&mut session, &reading, victim)?);
        }
        self.confirm_off(&absences)?;
        std::thread::sleep(power_wait);
        let node = self.args.plug.as_deref().unwrap_or("the node");
        self.context.output.message(&format!(
            "{node} is fenced from the disks; it may still be running, so a watchdog must reset it"
        ));
        Ok(Exit::Done)
    }

    fn status(&mut self) -> Result<Exit, Failure> {
        let (key, mut absences) = (self.args.node_key()?, Vec::new());
        for disk in &self.disks {
            let (session, reading) = read(disk, self.context)?;
            check_reservation_type(&reading, disk)?;
            refuse_unreserved(&reading, disk)?;
            let record = updated_record(&session, &reading);
            if !reading.state.has_key(key) {
                absences.push(Absence {
                    state: reading.state,
                    own: record.as_ref().map(|record| record.key),
                    was_seen: record.is_some_and(|record| record.has_seen(key)),
                });
            }
        }
        if absences.len() < self.disks.len() {
            return Ok(Exit::Done);
        }
        self.confirm_off(&absences).map(|()| EXIT_NODE_OFF)
    }

    fn monitor(&mut self) -> Result<Exit, Failure> {
        for disk in &self.disks {
            self.check_disk(disk)?;
        }
        Ok(Exit::Done)
    }

    fn keys<'k>(&'k self, disk: &'k str, own: Option<Key>) -> ClusterKeys<'k> {
        ClusterKeys {
            args: self.args,
            members: &self.members,
            disk,
            own,
        }
    }

    /// Fails unless the absence of the victim's key from all disks proves that it cannot write.
    fn confirm_off(&self, absences: &[Absence]) -> Result<(), Failure> {
        for (disk, absence) in self.disks.iter().zip(absences) {
            let keys = self.keys(disk, absence.own);
            keys.refuse_other_keys_of_victim(&absence.state, absence.was_seen)?;
        }
        let was_seen = absences.iter().any(|absence| absence.was_seen);
        self.members.refuse_unknown_victim(self.args, was_seen)
    }

    /// Gives this node write access to one disk.
    fn unfence(&self, disk: &str, key: Key) -> Result<(), Failure> {
        let (mut session, reading) = open(disk, self.context)?;
        check_reservation_type(&reading, disk)?;
        refuse_old_data(&session, &reading, stored_record(&session))?;
        self.refuse_key_of_peer(&session, &reading, key)?;
        let keys = self.keys(disk, Some(key));
        // Joining a reservation is how a cluster changes its agent. Creating one among other
        // software's keys would take that software's disk.
        if reading.state.reservation.is_none() {
            refuse_disk_of_strangers(&keys, &reading)?;
        }
        let holder = reading.state.reservation.and_then(|held| held.key);
        let is_in_service = holder.is_some_and(|holder| keys.includes(holder));
        let working = session.working_paths();
        let mut host = Host {
            paths: &mut session.disk.paths[working],
            key,
            timeout: COMMAND_TIMEOUT,
        };
        let accepts_no_aptpl = self.args.accept_no_aptpl || is_in_service;
        let failed = host.register(ExistingKey::Replace, accepts_no_aptpl);
        let failed = failed.map_err(|error| registration_failure(disk, &error))?;
        if let Some(failure) =
            (failed.iter()).find_map(|one| Failure::from_answer(&one.verb, &one.answer, disk))
        {
            return Err(failure);
        }
        let _read_back_below = host.reserve(RESERVATION_TYPE);
        let after = session.read()?;
        check_reservation_type(&after, disk)?;
        let is_registered = session.working_paths().all(|path| {
            let mine = note::key_on(&after, path);
            mine == Some(key) || (mine.is_none() && after.state.has_key(key))
        });
        if !is_registered || after.state.reservation.is_none() {
            return Err(unexpected_state(
                disk,
                "this node is still not registered, or the disk has no reservation",
            ));
        }
        if let Err(failure) = keys.refuse_strangers(&after.state) {
            output::print_warning(&failure.message);
        }
        UnfenceRecord::of(&session, key, &after.state).write(&runtime_dir())
    }

    /// Fails if this host would exchange its key for another node's. It would then count as fenced
    /// under its own name while it can write.
    fn refuse_key_of_peer(
        &self,
        session: &Session,
        reading: &Reading,
        key: Key,
    ) -> Result<(), Failure> {
        let attributed = Vec::from_iter(
            session
                .working_paths()
                .filter_map(|path| note::key_on(reading, path)),
        );
        let noted = stored_record(session).map(|record| record.key);
        let own = attributed
            .first()
            .copied()
            .or(noted.filter(|own| reading.state.has_key(*own)));
        let Some(own) = own.filter(|own| *own != key && !attributed.contains(&key)) else {
            return Ok(());
        };
        let are_members = self.members.contains(own) && self.members.contains(key);
        let is_used_elsewhere = !attributed.is_empty() && reading.state.has_key(key);
        if !are_members && !is_used_elsewhere {
            return Ok(());
        }
        Err(Failure::usage(
            format!(
                "this host is registered on {} with {own}, and {key} is the key of another node",
                session.name()
            ),
            "run action=on on the node that it names; no node can unfence another",
        ))
    }

    /// Checks that the disk responds, that this node may write to it and no stranger may, and that
    /// a fence would outlast a power loss.
    fn check_disk(&self, disk: &str) -> Result<(), Failure> {
        let (mut session, reading) = read(disk, self.context)?;
        check_reservation_type(&reading, disk)?;
        let record = updated_record(&session, &reading);
        // A node that has not been unfenced since it booted is not expected to have access yet.
        if let Some(record) = &record {
            if record.is_fenced(&session, &reading) {
                return Err(Failure::new(
                    Exit::Lost,
                    format!(
                        "this node was fenced from {disk} by another node, but is still running"
                    ),
                    "reboot this node to discard its stale cache of the disk; the node regains \
                     access after the reboot",
                ));
            }
            refuse_unreserved(&reading, disk)?;
        }
        let keys = self.keys(disk, record.map(|record| record.key));
        keys.refuse_strangers(&reading.state)?;
        if self.args.accept_no_aptpl {
            return Ok(());
        }
        check_aptpl(&mut session, &reading)
    }
}

fn stored_record(session: &Session) -> Option<UnfenceRecord> {
    UnfenceRecord::read(&runtime_dir(), session)
}

/// Loads this node's record of the disk, and adds the keys of `reading` to it.
fn updated_record(session: &Session, reading: &Reading) -> Option<UnfenceRecord> {
    let mut record = stored_record(session)?;
    record.remember(&reading.state);
    Some(record)
}

/// Fails if this node was fenced since it booted, and still uses the disk. Other nodes have written
/// meanwhile, so its mounts and pending writes would overwrite their data.
fn refuse_old_data(
    session: &Session,
    reading: &Reading,
    record: Option<UnfenceRecord>,
) -> Result<(), Failure> {
    if !record.is_some_and(|record| record.is_fenced(session, reading)) {
        return Ok(());
    }
    let refusal = |error: SetupError| {
        Failure::new(
            Exit::Unsafe,
            format!(
                "this node stays fenced from {}, because its old data could overwrite that of \
                 other nodes ({error})",
                session.name()
            ),
            "reboot this node; or end that use while the node is fenced (umount, vgchange -an), \
             and unfence it again",
        )
    };
    for warning in end_local_writes(&session.disk).map_err(refusal)? {
        output::print_warning(&warning);
    }
    Ok(())
}

fn refuse_disk_of_strangers(keys: &ClusterKeys<'_>, reading: &Reading) -> Result<(), Failure> {
    let others = (reading.entries()).filter(|(_, own)| !matches!(own, Attribution::Path(_)));
    let others = PersistentState {
        registrations: others.map(|(entry, _)| entry.clone()).collect(),
        ..reading.state
    };
    keys.refuse_strangers(&others).map_err(|failure| Failure {
        next: format!(
            "check `devices` and `nodes`; if the keys are stale: qctl disk pr clear {} \
             --unregistered",
            quoted(keys.disk)
        ),
        ..failure
    })
}

fn registration_failure(disk: &str, error: &DiskError) -> Failure {
    if matches!(error, DiskError::NoAptpl) {
        return aptpl::missing_error(disk, APTPL_CONSENT);
    }
    if let DiskError::Command { verb, answer, .. } = error
        && let Some(failure) = Failure::from_answer(verb, answer, disk)
    {
        return failure;
    }
    unexpected_state(disk, &error.to_string())
}

/// Fences the node whose key is `victim`.
fn fence_node(session: &mut Session, reading: &Reading, victim: Key) -> Result<Absence, Failure> {
    let disk = session.name().to_owned();
    let note = updated_record(session, reading);
    let was_seen =
        reading.state.has_key(victim) || note.as_ref().is_some_and(|note| note.has_seen(victim));
    let known = (session.working_paths()).find_map(|path| note::key_on(reading, path));
    // If no registration on the disk can be matched to a local path, use the key that this node
    // saved when it registered.
    let noted = note
        .map(|note| note.key)
        .filter(|key| reading.state.has_key(*key));
    let Some(key) = known.or(noted) else {
        return Err(Failure::new(
            Exit::Conflict,
            format!(
                "fencing failed: this node is not registered on {disk}, so it is itself fenced"
            ),
            "unfence this node with action=on, or fence from another node",
        ));
    };
    if key == victim {
        return Err(Failure::usage(
            "a node cannot fence itself",
            "fence this node from another node",
        ));
    }
    let on_lio = is_lio(&session.disk.identity);
    let mut host = Host {
        paths: &mut session.disk.paths,
        key,
        timeout: COMMAND_TIMEOUT,
    };
    let fenced = host.fence(victim, on_lio);
    let _absent_or_removed = fenced.map_err(|why| unexpected_state(&disk, &why.to_string()))?;
    let after = session.read()?;
    check_reservation_type(&after, &disk)?;
    Ok(Absence {
        state: after.state,
        own: Some(key),
        was_seen,
    })
}

fn refuse_unreserved(reading: &Reading, disk: &str) -> Result<(), Failure> {
    if reading.state.reservation.is_some() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::No,
        format!("{disk} has no reservation, so every node can write to it, including fenced nodes"),
        "the disk may have lost power: reboot each node that was fenced, and unfence the others \
         with action=on",
    ))
}

/// Fails if the disk lacks APTPL, or is reserved without confirming that APTPL is on.
fn check_aptpl(session: &mut Session, reading: &Reading) -> Result<(), Failure> {
    let can = aptpl::Aptpl::preserving_current(session)?.capabilities;
    let disk = session.name();
    match (can.aptpl_capable, can.aptpl_active) {
        (_, Support::Yes) => Ok(()),
        (Support::Yes | Support::Unknown, _) if reading.state.reservation.is_none() => Ok(()),
        (Support::No | Support::Unknown, _) => Err(aptpl::missing_error(disk, APTPL_CONSENT)),
        (Support::Yes, _) => Err(Failure::new(
            Exit::No,
            format!("APTPL is off on {disk}, so fenced nodes can write after a power loss"),
            format!(
                "run action=on on one node that is not fenced, which switches APTPL on; if the disk \
                 ignores that, add {APTPL_CONSENT}"
            ),
        )),
    }
}

/// Fails if the disk is reserved with a different type, because this agent's rules do not hold for
/// other types.
fn check_reservation_type(reading: &Reading, disk: &str) -> Result<(), Failure> {
    match reading.state.reservation {
        Some(held) if held.kind != RESERVATION_TYPE => Err(Failure::new(
            Exit::Foreign,
            format!(
                "{disk} is in use by other software: its reservation type is {}, not {}",
                held.kind.name(),
                RESERVATION_TYPE.name()
            ),
            format!(
                "qctl disk show {}   (shows who holds the disk)",
                quoted(disk)
            ),
        )),
        Some(_) | None => Ok(()),
    }
}

fn unexpected_state(disk: &str, what: &str) -> Failure {
    Failure::new(
        Exit::Unknown,
        format!("{disk}: {what}"),
        format!(
            "qctl disk show {}   (shows the current state)",
            quoted(disk)
        ),
    )
    .outcome(Outcome::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::session::sessions::open_multipath_session;
    use scsi::disk::{Usage, UsageKind};
    use scsi::reservation::{Answer, Verb};
    use std::path::Path;

    fn key(number: u64) -> Key {
        Key::new(number).unwrap()
    }

    /// Returns three nodes with the keys 1 to 3, of which the first holds the reservation.
    fn unfenced_nodes(directory: &Path) -> [Session; 3] {
        [1, 2, 3].map(|number| {
            let mut session = open_multipath_session(directory, &[&format!("n{number}")]);
            let mut host = Host {
                paths: &mut session.disk.paths,
                key: key(number),
                timeout: COMMAND_TIMEOUT,
            };
            host.register(ExistingKey::Refuse, false).unwrap();
            host.reserve(RESERVATION_TYPE).unwrap();
            session
        })
    }

    fn fence(session: &mut Session, victim: u64) {
        let reading = session.read().ok().unwrap();
        assert!(fence_node(session, &reading, key(victim)).is_ok());
    }

    #[test]
    fn only_a_fenced_node_that_uses_the_disk_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let [mut first, mut second, _] = unfenced_nodes(directory.path());
        let state = second.read().ok().unwrap().state;
        let record = UnfenceRecord::of(&second, key(2), &state);
        let mut refusal = |kind: Option<&UsageKind>, record: Option<&UnfenceRecord>| {
            second.disk.usages = Vec::from_iter(kind.map(|kind| Usage {
                node: "/dev/sdb".to_owned(),
                kind: kind.clone(),
            }));
            let reading = second.read().ok().unwrap();
            refuse_old_data(&second, &reading, record.cloned()).err()
        };
        let mounted = UsageKind::Mounted {
            at: "/srv".to_owned(),
            file_system: "ext4".to_owned(),
        };
        let held = UsageKind::HeldBy {
            is_lvm: true,
            holder: "/dev/dm-3".to_owned(),
            what: "lvm vg-lv".to_owned(),
        };
        assert!(refusal(Some(&mounted), Some(&record)).is_none());
        fence(&mut first, 2);
        for kind in [&mounted, &held] {
            let failure = refusal(Some(kind), Some(&record)).unwrap();
            assert!(failure.message.contains("/dev/sdb"), "{}", failure.message);
        }
        assert!(refusal(None, Some(&record)).is_none());
        // After a reboot the record is gone, and LVM may have activated its volumes again.
        assert!(refusal(Some(&held), None).is_none());
    }

    #[test]
    fn fencing_resets_only_lio() {
        for (vendor, is_reset) in [("LIO-ORG", true), ("OTHER", false)] {
            let directory = tempfile::tempdir().unwrap();
            let [mut first, _, mut bystander] = unfenced_nodes(directory.path());
            first.disk.identity.vendor = Some(vendor.to_owned());
            fence(&mut first, 2);
            let read = bystander.perform(0, &Verb::ReadState);
            let has_attention =
                matches!(read.answer, Answer::Attention(_)) || !read.attentions.is_empty();
            assert_eq!(has_attention, is_reset, "{vendor}: {read:?}");
        }
    }
}
