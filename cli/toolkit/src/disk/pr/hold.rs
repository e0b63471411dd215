//! `reserve` and `release`.

use super::action::{Operation, PreparedChange};
use super::actor::{self, Actor};
use super::own_key::{self, OwnPreempt};
use crate::common::args::KeyArg;
use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::words::quoted;
use crate::disk::aptpl::Aptpl;
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::session::Session;
use crate::disk::{contents, view};
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, ReservationType, Verb};
use scsi::session::Reading;

/// `qctl disk pr reserve`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
This host must be registered. Exits with 24 if another host holds a reservation.

Examples:
  qctl disk pr reserve /dev/sdb --type we-ro")]
pub(super) struct ReserveArgs {
    /// The reservation type, which decides what other hosts may do; scsi:5 and nvme:3 name a type
    /// by its number
    #[arg(long = "type", value_name = "TYPE", value_parser = crate::common::named::reservation_type_parser())]
    kind: ReservationType,
    /// This host's key (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
    #[command(flatten)]
    shared_content: contents::SharedContentArgs,
}

/// `qctl disk pr release`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Only the holder can release a reservation. The disk ignores a release from any
other registered nexus but still returns GOOD, so qctl checks first, reports an
error, and exits with 24.

If the holding path is down, a working path takes over the reservation and
releases it, provided that the disk shows that only this host has the key and
nothing on this host uses the disk. Otherwise the command exits with 36.

Examples:
  qctl disk pr release /dev/sdb")]
pub(super) struct ReleaseArgs {
    /// The type that is held (default: the one that the disk reports)
    #[arg(long = "type", value_name = "TYPE", value_parser = crate::common::named::reservation_type_parser())]
    kind: Option<ReservationType>,
    /// This host's key (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
}

impl Operation for ReserveArgs {
    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let actor = actor::find(session, reading, self.key.as_ref())?;
        self.shared_content.check(session)?;
        let kind = self.kind;
        let disk = session.name().to_owned();
        let verb = Verb::Reserve {
            key: actor.key,
            kind,
        };
        let change = Change {
            name: "PR RESERVE",
            steps: vec![Step {
                path: actor.path,
                verb,
            }],
            expectation: Box::new(move |after| verify_held(after, actor, kind, &disk)),
            spc2: false,
            remarks: session.disk.remarks.clone(),
        };
        Ok(change.into())
    }
}

/// Checks that the sending path's key holds a reservation of type `kind`.
pub(super) fn verify_held(
    after: &Condition,
    actor: Actor,
    kind: ReservationType,
    disk: &str,
) -> Result<(), Failure> {
    let state = &change::require_read_back(after, disk)?.state;
    if state.reservation.is_some_and(|held| held.kind == kind) && state.is_held_by(actor.key) {
        return Ok(());
    }
    let Some(held) = state.reservation else {
        return Err(change::read_back_mismatch(
            "nobody holds a reservation",
            disk,
        ));
    };
    Err(Failure::new(
        Exit::Conflict,
        format!(
            "the disk answered GOOD, but the reservation is now {}",
            view::describe_reservation(Some(&held))
        ),
        format!(
            "qctl disk show {}   (another host may have just reserved the disk)",
            quoted(disk)
        ),
    )
    .outcome(Outcome::Done))
}

impl Operation for ReleaseArgs {
    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let actor = actor::find(session, reading, self.key.as_ref())?;
        let held = match reading.state.reservation {
            Some(held) if reading.state.is_held_by(actor.key) => held,
            other => {
                let next = if other.is_none() {
                    "nothing is left to release"
                } else {
                    "only the holder can release the reservation; to take it over, use `qctl disk pr preempt`"
                };
                return Err(Failure::new(
                    Exit::Conflict,
                    format!(
                        "this host ({}) holds no reservation on {}; current reservation: {}",
                        actor.key,
                        session.name(),
                        view::describe_reservation(other.as_ref())
                    ),
                    next,
                ));
            }
        };
        let mut remarks = session.disk.remarks.clone();
        let release = |path| Step {
            path,
            verb: Verb::Release {
                key: actor.key,
                kind: self.kind.unwrap_or(held.kind),
            },
        };
        let holder = (reading.entries()).find(|(entry, _)| entry.holder == Some(true));
        let holder = (holder.map(|(_, own)| own))
            .filter(|own| !own_key::has_duplicate_session(session, reading, actor.key, *own))
            .unwrap_or(Attribution::Unknown);
        let mut may_be_elsewhere = false;
        let with_key = || (reading.entries()).filter(|(entry, _)| entry.key == actor.key);
        let steps = if held.key.is_none() || holder == Attribution::Path(actor.path) {
            vec![release(actor.path)]
        } else if holder != Attribution::Unknown
            && own_key::is_only_on_own_paths(session, reading, actor.key)
            && session.disk.usages.is_empty()
            && self.kind.is_none_or(|kind| kind == held.kind)
        {
            let aptpl = Aptpl::preserving_current(session)?;
            let preempt = OwnPreempt {
                session,
                reading,
                actor,
                kind: None,
                abort: false,
                aptpl,
            };
            remarks.push(
                "the path that held the reservation is down and loses its registration; when it is \
                 back, `qctl disk pr repair` registers it"
                    .to_owned(),
            );
            let released = vec![release(actor.path)];
            [preempt.preempt_steps(), released, preempt.register_steps()].concat()
        } else {
            // Try every path, because RELEASE has no effect on a path that is not the holder.
            let paths = actor::paths_with_key(session, reading, actor);
            may_be_elsewhere = holder != Attribution::Unknown || with_key().count() > paths.len();
            paths.into_iter().map(release).collect()
        };
        let is_shared = with_key().any(|(entry, own)| own_key::is_foreign(session, entry, own));
        let disk = session.name().to_owned();
        let expectation = move |after: &Condition| {
            // If another host holds the disk by now, the release still succeeded.
            if change::require_read_back(after, &disk)?.state.reservation != Some(held) {
                Ok(())
            } else if may_be_elsewhere {
                Err(held_elsewhere_error(&disk, actor.key, is_shared).outcome(Outcome::Done))
            } else {
                let what = "the reservation is still there";
                Err(change::read_back_mismatch(what, &disk))
            }
        };
        let change = Change {
            name: "PR RELEASE",
            steps,
            expectation: Box::new(expectation),
            spc2: false,
            remarks,
        };
        Ok(change.into())
    }
}

/// Returns the error for a reservation that `key` holds through another nexus. `is_shared` means
/// that another initiator is known to have the key.
fn held_elsewhere_error(disk: &str, key: Key, is_shared: bool) -> Failure {
    let next = if is_shared {
        own_key::shared_key_advice(disk, key)
    } else {
        format!(
            "only if no other host uses {key}:\n{}   (takes over the reservation, which you can then release)",
            own_key::reclaim_command_line(disk, key)
        )
    };
    Failure::new(
        Exit::No,
        format!(
            "the reservation was not released: {key} holds it through another nexus, which is a \
             path that is down, an old session, or another host with the same key"
        ),
        next,
    )
}
