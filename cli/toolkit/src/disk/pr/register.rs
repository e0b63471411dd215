//! `register`: registers a key on every path of this host, and reads each registration back.

use super::action::{Operation, PreparedChange};
use super::{actor, own_key};
use crate::common::args::{self, KeyArg};
use crate::common::exit::{Exit, Failure};
use crate::disk::aptpl::{self, Aptpl, AptplArgs};
use crate::disk::change::{self, Change, Sender, Step};
use crate::disk::condition::Condition;
use crate::disk::session::Session;
use scsi::procedures::own;
use scsi::procedures::own::{Attribution, UnknownRegistrant};
use scsi::procedures::registration::{confirmation, register_paths};
use scsi::reservation::{Answer, Key, RegisterOptions, Support, Verb};
use scsi::session::Reading;
use scsi::wire::transport_id::TransportId;
use std::iter;

/// `qctl disk pr register`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Registers the same key on every path of this host. A path that already has this
key is skipped. A path that has a different key requires --replace.

APTPL, which keeps the keys through a power loss of the target, is switched on
for the whole disk, even if the key is already registered. A disk without APTPL
requires --accept-no-aptpl.

Examples:
  qctl disk pr register /dev/sdb --key 0x1a2b
  qctl disk pr register /dev/sdb --key 0x1a2c --replace
  qctl disk pr register /dev/sdb --key 0x1a2c --replace --old-key 0x1a2b
      if the disk does not report which nexus registered which key")]
pub(super) struct Args {
    /// The key to register
    #[arg(long, value_name = "KEY")]
    key: KeyArg,
    /// Replace the key that a path has now
    #[arg(long, conflicts_with = "ignore_existing")]
    replace: bool,
    /// The key to replace (default: the one that the disk reports for each path)
    #[arg(long, value_name = "KEY", requires = "replace")]
    old_key: Option<KeyArg>,
    /// REGISTER AND IGNORE EXISTING KEY: replace whatever key the path has
    #[arg(long)]
    ignore_existing: bool,
    #[command(flatten)]
    aptpl: AptplArgs,
    /// Register even if the target loses its keys in a power loss, after which every host can write
    #[arg(long, conflicts_with = "aptpl")]
    accept_no_aptpl: bool,
    /// ALL_TG_PT: register through every target port at once
    #[arg(long)]
    all_target_ports: bool,
    /// SPEC_I_PT: also register this initiator port, as `qctl disk show` prints it; may be repeated
    #[arg(long, value_name = "INITIATOR", value_parser = args::parse_initiator,
          conflicts_with_all = ["ignore_existing", "replace"])]
    spec_initiator: Vec<TransportId>,
}

impl Operation for Args {
    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let key = self.key.resolve(&reading.state, session.name())?;
        let aptpl = (self.aptpl).resolve_for_new_key(session, self.accept_no_aptpl)?;
        let mut steps = Vec::new();
        for path in session.working_paths() {
            let verb = self.verb_for(session, reading, path, key, &aptpl)?;
            steps.extend(verb.map(|verb| Step { path, verb }));
        }
        self.refuse_unsupported(session, &aptpl)?;
        let mut remarks = session.disk.remarks.clone();
        if steps.is_empty() {
            remarks.push(format!("{key} is already registered: nothing was sent"));
        }
        remarks.extend(own_key::old_key_remarks(session, reading, key));
        if let Some(old) = &self.old_key
            && session.lacks_paths()
            && reading.own.contains(&Attribution::Unknown)
        {
            let old = old.resolve(&reading.state, session.name())?;
            remarks.extend((old != key).then(|| own_key::old_key_remark(session, old, key)));
        }
        let sent: Vec<usize> = steps.iter().map(|step| step.path).collect();
        let disk = session.name().to_owned();
        let change = Change {
            name: if self.ignore_existing {
                "PR REGISTER AND IGNORE EXISTING KEY"
            } else {
                "PR REGISTER"
            },
            steps,
            expectation: Box::new(move |after| verify_registered(after, key, &sent, &disk)),
            spc2: false,
            remarks,
        };
        Ok(PreparedChange {
            aptpl: Some(aptpl),
            ..change.into()
        })
    }

    /// After a conflict, the key is confirmed only on a path that the state shows may have it.
    fn send(&self, sender: &mut Sender<'_>, prepared: &PreparedChange) -> Result<(), Failure> {
        let plan =
            prepared.change.steps.iter().map(|Step { path, verb }| {
                (*path, iter::once(verb.clone()).chain(confirmation(verb)))
            });
        let mut conflict = None;
        let send = |path: &mut usize, verb: &Verb| {
            if let Some(answer) = conflict.take()
                && let Verb::Register { new: Some(key), .. } = verb
                && !sender.read().is_ok_and(|now| now.may_have_key(*path, *key))
            {
                return answer;
            }
            let answer = sender.perform(*path, verb);
            conflict = matches!(answer, Answer::Conflict { .. }).then(|| answer.clone());
            answer
        };
        let Some((_, verb, answer)) = register_paths(plan, send).next() else {
            return Ok(());
        };
        Ok(sender.session.check(&verb, answer).map(drop)?)
    }
}

impl Args {
    /// Returns the REGISTER command for `path`, or `None` if the path already has the key.
    fn verb_for(
        &self,
        session: &Session,
        reading: &Reading,
        path: usize,
        key: Key,
        aptpl: &Aptpl,
    ) -> Result<Option<Verb>, Failure> {
        let mut options = options_for(reading, path, aptpl);
        options.all_target_ports |= self.all_target_ports;
        let new = Some(key);
        // After a reboot, a key that seems to belong to this path may belong to the previous
        // session.
        let may_be_stale = session.may_be_unregistered(reading, path)
            && reading
                .registrations_covering(path)
                .all(|entry| entry.key == key);
        if self.ignore_existing || may_be_stale && !self.replace {
            return Ok(Some(Verb::RegisterIgnoringExisting { new, options }));
        }
        let reported = own::key_of_path(&reading.state, &reading.own, path);
        let existing = match (&self.old_key, reported) {
            (Some(old), reported) => {
                let old = old.resolve(&reading.state, session.name())?;
                let has = |path, key| {
                    reading
                        .registrations_covering(path)
                        .any(|entry| entry.key == key)
                };
                // If this host has neither the old key nor the new key, it has been preempted. The
                // command must then fail with a reservation conflict from the disk.
                let is_registered = session
                    .working_paths()
                    .any(|path| has(path, old) || has(path, key));
                match reported {
                    Ok(None) if is_registered => None,
                    Ok(Some(found)) if found == key && !has(path, old) => Some(key),
                    Ok(_) | Err(UnknownRegistrant) => Some(old),
                }
            }
            (None, Ok(existing)) => existing,
            (None, Err(UnknownRegistrant)) if self.replace => {
                let mut failure = actor::unknown_registrant_error(session.name());
                failure.next = "use --old-key to specify the key to replace".to_owned();
                return Err(failure);
            }
            // Let the disk decide: REGISTER with reservation key 0 conflicts if the path is already
            // registered.
            (None, Err(UnknownRegistrant)) => None,
        };
        match existing {
            Some(existing) if existing != key && !self.replace => {
                return Err(Failure::new(
                    Exit::Conflict,
                    format!(
                        "{} is already registered with key {existing}",
                        session.disk.paths[path].name
                    ),
                    "to replace the registered key, add --replace",
                ));
            }
            Some(_) if !self.replace && !aptpl.needs_register() => return Ok(None),
            Some(_) => {}
            None => options.also.clone_from(&self.spec_initiator),
        }
        Ok(Some(Verb::Register {
            existing,
            new,
            options,
        }))
    }

    fn refuse_unsupported(&self, session: &Session, aptpl: &Aptpl) -> Result<(), Failure> {
        if self.all_target_ports && aptpl.capabilities.all_target_ports == Support::No {
            return Err(aptpl::unsupported_option_error(
                session,
                "--all-target-ports",
                "ATP_C is 0",
            ));
        }
        if !self.spec_initiator.is_empty()
            && aptpl.capabilities.specify_initiator_ports == Support::No
        {
            return Err(aptpl::unsupported_option_error(
                session,
                "--spec-initiator",
                "SIP_C is 0",
            ));
        }
        Ok(())
    }
}

/// Returns the options for a REGISTER that changes or removes this path's registration. If the
/// registration was made with ALL_TG_PT, LIO requires that bit to be set again.
pub(super) fn options_for(reading: &Reading, path: usize, aptpl: &Aptpl) -> RegisterOptions {
    let mut entries = reading.entries();
    RegisterOptions {
        aptpl: aptpl.bit,
        all_target_ports: !aptpl.capabilities.host_registration
            && entries.any(|(entry, own)| own == Attribution::Path(path) && entry.all_target_ports),
        also: Vec::new(),
    }
}

/// Checks that `key` is registered for each of `paths`.
pub(super) fn verify_registered(
    after: &Condition,
    key: Key,
    paths: &[usize],
    disk: &str,
) -> Result<(), Failure> {
    let reading = change::require_read_back(after, disk)?;
    if !paths.iter().all(|path| reading.may_have_key(*path, key)) {
        let what = format!("{key} is missing on at least one path");
        return Err(change::read_back_mismatch(&what, disk));
    }
    Ok(())
}
