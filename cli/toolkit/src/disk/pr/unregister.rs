//! `unregister`: removes the registrations of all paths of this host, including dead ones.

use super::action::{Operation, PreparedChange};
use super::actor::{self, Actor};
use super::own_key::{self, OwnPreempt};
use super::register;
use crate::common::args::KeyArg;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::disk::aptpl::AptplArgs;
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::session::Session;
use crate::disk::view;
use scsi::procedures::own;
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, Registration, Verb};
use scsi::session::Reading;

/// `qctl disk pr unregister`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Unregisters every registered path of this host, and releases any reservation
that one of them holds. APTPL is unchanged.

The key is removed from a path that is down by preempting it, if the disk shows
that only this host has the key. If the key may have been left on such a path,
or still holds the reservation, the command exits with 36. Another initiator
that has the same key keeps its registration and its reservation.

Examples:
  qctl disk pr unregister /dev/sdb
  qctl disk pr unregister /dev/sdb --key 0x1a2b
      if the disk does not report which nexus registered which key")]
pub(super) struct Args {
    /// The key that this host has registered (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
    #[command(flatten)]
    aptpl: AptplArgs,
}

impl Operation for Args {
    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let mut actors = self.paths_to_unregister(session, reading)?;
        let aptpl = self.aptpl.resolve(session)?;
        let mut keys: Vec<Key> = actors.iter().map(|actor| actor.key).collect();
        keys.sort_unstable();
        keys.dedup();
        let mut steps = Vec::new();
        for &key in &keys {
            let first = actors.iter().find(|actor| actor.key == key).copied();
            if let Some(actor) = first
                && own_key::is_only_on_own_paths(session, reading, key)
            {
                let preempt = OwnPreempt {
                    session,
                    reading,
                    actor,
                    kind: None,
                    abort: false,
                    aptpl,
                };
                steps.extend(preempt.preempt_steps());
                actors.retain(|other| other.key != key || *other == actor);
            }
        }
        steps.extend(actors.iter().map(|&Actor { path, key }| Step {
            path,
            verb: Verb::Register {
                existing: Some(key),
                new: None,
                options: register::options_for(reading, path, &aptpl),
            },
        }));
        let mut remarks = session.disk.remarks.clone();
        let mut foreign = Vec::new();
        for (entry, own) in reading.entries() {
            if keys.contains(&entry.key) && own_key::is_foreign(session, entry, own) {
                let (key, nexus) = (entry.key, view::describe_nexus(entry));
                let holds = holder_suffix(entry.holder == Some(true));
                remarks.push(format!(
                    "{key} stays registered at another initiator ({nexus}){holds}"
                ));
                foreign.push((key, nexus));
            }
        }
        let expected = ExpectedState {
            foreign,
            disk: session.name().to_owned(),
            paths: actors.iter().map(|actor| actor.path).collect(),
            counts: keys
                .iter()
                .map(|&key| (key, count_registrations(reading, key)))
                .collect(),
            dead_paths: (reading.entries())
                .filter(|(entry, own)| {
                    own_key::is_dead_path(session, entry, *own)
                        || own_key::has_duplicate_session(session, reading, entry.key, *own)
                })
                .map(|(entry, _)| view::describe_nexus(entry))
                .collect(),
            lacks_paths: session.lacks_paths(),
            names_key: self.key.is_some(),
        };
        let change = Change {
            name: "PR REGISTER (unregister)",
            steps,
            expectation: Box::new(move |after| expected.check(after)),
            spc2: false,
            remarks,
        };
        Ok(PreparedChange {
            aptpl: Some(aptpl),
            ..change.into()
        })
    }
}

impl Args {
    /// Returns the working paths to unregister, each with its key.
    fn paths_to_unregister(
        &self,
        session: &Session,
        reading: &Reading,
    ) -> Result<Vec<Actor>, Failure> {
        let actor = actor::find(session, reading, self.key.as_ref()).map_err(|mut failure| {
            if failure.exit == Exit::Conflict {
                failure.next = "there is nothing to unregister".to_owned();
            }
            failure
        })?;
        if self.key.is_some() {
            let paths = actor::paths_with_key(session, reading, actor);
            return Ok((paths.into_iter())
                .map(|path| Actor { path, ..actor })
                .collect());
        }
        let mut actors = Vec::new();
        for path in session.working_paths() {
            let key = own::key_of_path(&reading.state, &reading.own, path)
                .map_err(|_| actor::unknown_registrant_error(session.name()))?;
            actors.extend(key.map(|key| Actor { path, key }));
        }
        Ok(actors)
    }
}

fn count_registrations(reading: &Reading, key: Key) -> usize {
    let entries = reading.entries();
    entries.filter(|(entry, _)| entry.key == key).count()
}

const fn holder_suffix(holds: bool) -> &'static str {
    if holds {
        ", and holds the reservation"
    } else {
        ""
    }
}

/// The expected state after the change.
struct ExpectedState {
    disk: String,
    paths: Vec<usize>,
    /// Each key that is removed, and how many registrations had it.
    counts: Vec<(Key, usize)>,
    /// The nexuses of this host that are down, or may be earlier sessions.
    dead_paths: Vec<String>,
    /// The registrations of other initiators that use one of the keys being removed.
    foreign: Vec<(Key, String)>,
    lacks_paths: bool,
    /// Whether the user named one key, in which case this host's other keys may remain.
    names_key: bool,
}

impl ExpectedState {
    fn check(&self, after: &Condition) -> Result<(), Failure> {
        let reading = change::require_read_back(after, &self.disk)?;
        let is_dead = |entry: &Registration| self.dead_paths.contains(&view::describe_nexus(entry));
        let is_sent = |(entry, own)| {
            matches!(own, Attribution::Path(path) if self.paths.contains(&path)) && !is_dead(entry)
        };
        let is_kept = |&(key, before): &(Key, usize)| {
            before > 0 && count_registrations(reading, key) >= before
        };
        if reading.entries().any(is_sent) || self.counts.iter().any(is_kept) {
            let what = "this host is still registered";
            return Err(change::read_back_mismatch(what, &self.disk));
        }
        let holder = reading.state.reservation.and_then(|held| held.key);
        let may_hold =
            |entry: &Registration| holder == Some(entry.key) && entry.holder != Some(false);
        let left = reading.state.registrations.iter().find(|entry| {
            let is_dead = is_dead(entry);
            if self
                .foreign
                .contains(&(entry.key, view::describe_nexus(entry)))
            {
                false
            } else if self.counts.iter().any(|(key, _)| *key == entry.key) {
                is_dead || self.lacks_paths || may_hold(entry)
            } else {
                is_dead && !self.names_key
            }
        });
        let Some(entry) = left else {
            return Ok(());
        };
        let holds = holder_suffix(may_hold(entry));
        let message = format!(
            "the working paths are unregistered, but {} is still registered at another nexus \
             ({}){holds}",
            entry.key,
            view::describe_nexus(entry)
        );
        let next = if self.foreign.iter().any(|(key, _)| *key == entry.key) {
            own_key::shared_key_advice(&self.disk, entry.key)
        } else {
            own_key::key_removal_advice(&self.disk, entry.key)
        };
        Err(Failure::new(Exit::No, message, next).outcome(Outcome::Done))
    }
}
