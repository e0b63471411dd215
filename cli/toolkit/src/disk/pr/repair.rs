//! `repair`: registers this host's key on the paths for which `audit` reports a problem. Without
//! `--own-key`, it touches only this host's working paths.

use super::action::{Operation, PreparedChange};
use super::audit::{self, Finding};
use super::own_key::{self, OwnPreempt};
use super::{actor, register};
use crate::common::args::KeyArg;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::aptpl::{Aptpl, AptplArgs};
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::plan::Consent;
use crate::disk::session::Session;
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, Verb};
use scsi::session::Reading;

/// `qctl disk pr repair`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A path that is unregistered or has a different key is registered with the key of
this host's other paths. Registrations of other nexuses are only reported,
unless --own-key is given.

--own-key also removes this host's key from every nexus that is not a working
path of this host, and takes over a reservation that one of them holds. Use it
after a path has died, or after a reboot. The plan lists those nexuses.

Examples:
  qctl disk pr repair /dev/mapper/quorum    prints what it would do, and a token
  qctl disk pr repair /dev/mapper/quorum --yes --if TOKEN
  qctl disk pr repair /dev/mapper/quorum --own-key")]
pub(super) struct Args {
    /// Remove this host's key from dead paths and old sessions too, by preempting it
    #[arg(long)]
    own_key: bool,
    /// This host's key, for --own-key on a disk that does not report each key's registrant
    #[arg(long, value_name = "KEY", requires = "own_key")]
    key: Option<KeyArg>,
    #[command(flatten)]
    aptpl: AptplArgs,
    #[command(flatten)]
    consent: Consent,
}

impl Operation for Args {
    fn consent(&self) -> Option<&Consent> {
        Some(&self.consent)
    }

    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let aptpl = self.aptpl.resolve(session)?;
        if self.own_key {
            let actor = actor::find(session, reading, self.key.as_ref())?;
            own_key::refuse_unregistered(session, reading, actor)?;
            let may_be_stale = |own| {
                !matches!(own, Attribution::Path(path) if session.working_paths().contains(&path))
                    || own_key::has_duplicate_session(session, reading, actor.key, own)
            };
            if (reading.entries()).any(|(entry, own)| entry.key == actor.key && may_be_stale(own)) {
                let preempt = OwnPreempt {
                    session,
                    reading,
                    actor,
                    kind: None,
                    abort: false,
                    aptpl,
                };
                let mut prepared = preempt.prepare("PR PREEMPT (repair)");
                let remarks = own_key::old_key_remarks(session, reading, actor.key);
                prepared.change.remarks.extend(remarks);
                return Ok(prepared);
            }
        }
        let findings = audit::findings(session, reading);
        if findings.contains(&Finding::UnknownRegistrants) {
            return Err(Failure::new(
                Exit::Unsupported,
                format!(
                    "{} does not report which path is registered",
                    session.name()
                ),
                "register each path by hand: qctl disk pr register PATH --key 0x...",
            ));
        }
        let Some(key) = audit::own_key(reading) else {
            return Err(Failure::new(
                Exit::Conflict,
                format!("this host is not registered on {}", session.name()),
                format!(
                    "qctl disk pr register {} --key 0x...",
                    quoted(session.name())
                ),
            ));
        };
        let mut remarks = session.disk.remarks.clone();
        remarks.extend(own_key::old_key_remarks(session, reading, key));
        let mut steps = Vec::new();
        for finding in &findings {
            match repair_step(reading, finding, key, &aptpl) {
                Some(step) => steps.push(step),
                None => remarks.push(finding.describe(&reading.paths)),
            }
        }
        if steps.is_empty() && aptpl.needs_register() {
            let path = actor::find(session, reading, None)?.path;
            steps.push(register_step(reading, path, Some(key), key, &aptpl));
        }
        if steps.is_empty() {
            remarks.push(
                "every path of this host is registered correctly: nothing to send".to_owned(),
            );
        }
        let sent: Vec<usize> = steps.iter().map(|step| step.path).collect();
        let disk = session.name().to_owned();
        let change = Change {
            name: "PR REGISTER (repair)",
            steps,
            expectation: Box::new(move |after| verify_repaired(after, &sent, key, &disk)),
            spc2: false,
            remarks,
        };
        Ok(PreparedChange {
            aptpl: Some(aptpl),
            ..change.into()
        })
    }
}

/// Returns the command that repairs `finding`, if it concerns a path of this host.
fn repair_step(reading: &Reading, finding: &Finding, key: Key, aptpl: &Aptpl) -> Option<Step> {
    let (path, existing) = match finding {
        Finding::PathUnregistered { path } => (*path, None),
        Finding::PathDiffers { path, has, .. } => (*path, Some(*has)),
        Finding::KeyElsewhere { .. } | Finding::UnknownRegistrants => return None,
    };
    Some(register_step(reading, path, existing, key, aptpl))
}

fn register_step(
    reading: &Reading,
    path: usize,
    existing: Option<Key>,
    key: Key,
    aptpl: &Aptpl,
) -> Step {
    let verb = Verb::Register {
        existing,
        new: Some(key),
        options: register::options_for(reading, path, aptpl),
    };
    Step { path, verb }
}

fn verify_repaired(
    after: &Condition,
    paths: &[usize],
    key: Key,
    disk: &str,
) -> Result<(), Failure> {
    let reading = change::require_read_back(after, disk)?;
    let has_key = |path: usize| {
        reading
            .entries()
            .any(|(entry, own)| own == Attribution::Path(path) && entry.key == key)
    };
    if paths.iter().all(|path| has_key(*path)) {
        return Ok(());
    }
    let what = format!("{key} is still missing on at least one path");
    Err(change::read_back_mismatch(&what, disk))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::session::sessions;
    use scsi::reservation::Answer;

    fn register(session: &mut Session, path: usize, key: u64) {
        let verb = Verb::register(None, Key::new(key), false);
        let answer = session.perform(path, &verb).answer;
        assert!(matches!(answer, Answer::Done(_)), "{answer:?}");
    }

    /// Returns the findings of `audit` before and after a repair.
    fn findings_before_and_after(session: &mut Session) -> (Vec<Finding>, Vec<Finding>) {
        let aptpl = Aptpl::preserving_current(session).ok().unwrap();
        let reading = session.read().unwrap();
        let found = audit::findings(session, &reading);
        let key = audit::own_key(&reading).unwrap();
        for step in found
            .iter()
            .filter_map(|finding| repair_step(&reading, finding, key, &aptpl))
        {
            let answer = session.perform(step.path, &step.verb).answer;
            assert!(matches!(answer, Answer::Done(_)), "{answer:?}");
        }
        let reading = session.read().unwrap();
        (found, audit::findings(session, &reading))
    }

    #[test]
    fn a_path_that_is_not_registered_gets_the_key_of_the_others() {
        let directory = tempfile::tempdir().unwrap();
        let mut session = sessions::open_multipath_session(directory.path(), &["a", "b"]);
        register(&mut session, 0, 0xa);
        assert_eq!(
            findings_before_and_after(&mut session),
            (vec![Finding::PathUnregistered { path: 1 }], vec![])
        );
    }

    #[test]
    fn path_with_another_key_gets_the_key_of_the_holder() {
        let directory = tempfile::tempdir().unwrap();
        let mut session = sessions::open_multipath_session(directory.path(), &["a", "b"]);
        register(&mut session, 0, 0xa);
        register(&mut session, 1, 0xb);
        let key = Key::new(0xb).unwrap();
        let kind = scsi::reservation::ReservationType::WriteExclusive;
        let _answer = session.perform(1, &Verb::Reserve { key, kind });
        assert_eq!(
            findings_before_and_after(&mut session),
            (
                vec![Finding::PathDiffers {
                    path: 0,
                    has: Key::new(0xa).unwrap(),
                    wanted: key,
                }],
                vec![]
            )
        );
    }

    #[test]
    fn foreign_registration_is_reported_but_not_changed() {
        let directory = tempfile::tempdir().unwrap();
        let mut session = sessions::open_multipath_session(directory.path(), &["a"]);
        let mut other = sessions::open_multipath_session(directory.path(), &["other"]);
        register(&mut session, 0, 0xa);
        register(&mut other, 0, 0xa);
        let (found, left) = findings_before_and_after(&mut session);
        assert_eq!(found, left);
        assert!(matches!(found.as_slice(), [Finding::KeyElsewhere { .. }]));
    }
}
