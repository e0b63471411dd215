//! `move` and `replace-lost`: change a reservation's holder without preemption.

use super::action::{Operation, PreparedChange};
use super::actor::{self, Actor};
use super::hold;
use crate::common::args::{self, KeyArg};
use crate::common::exit::{Exit, Failure};
use crate::disk::aptpl::AptplArgs;
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::guard;
use crate::disk::plan::Consent;
use crate::disk::session::Session;
use crate::disk::view;
use scsi::reservation::{Key, ReservationType, Verb};
use scsi::session::Reading;
use scsi::wire::transport_id::TransportId;

/// `qctl disk pr move`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Sends REGISTER AND MOVE, which transfers this host's reservation to another
nexus and registers that nexus with the new key. All Registrants reservations
cannot be moved.

Examples:
  qctl disk pr move DISK --to iqn.2026-01.example:node2 --target-port 1 \\
      --new-key 0x1a2c --dry-run")]
pub(super) struct MoveArgs {
    /// The new holder's initiator port, as `qctl disk show` prints it
    #[arg(long, value_name = "INITIATOR", value_parser = args::parse_initiator)]
    to: TransportId,
    /// The relative identifier of the new holder's target port
    #[arg(long, value_name = "NUMBER")]
    target_port: u16,
    /// The new holder's key
    #[arg(long, value_name = "KEY")]
    new_key: KeyArg,
    /// Unregister this host afterwards
    #[arg(long)]
    unregister: bool,
    #[command(flatten)]
    aptpl: AptplArgs,
    /// This host's key (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
    #[command(flatten)]
    consent: Consent,
}

/// `qctl disk pr replace-lost`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Sends REPLACE LOST RESERVATION to a disk that reports lost reservations. All
remaining registrations are removed. This host is registered with the new key
and becomes the holder.

Examples:
  qctl disk pr replace-lost DISK --new-key 0x1a2c --type we --dry-run")]
pub(super) struct ReplaceLostArgs {
    /// This host's new key
    #[arg(long, value_name = "KEY")]
    new_key: KeyArg,
    /// we, ea, we-ro, ea-ro, we-ar or ea-ar
    #[arg(long = "type", value_name = "TYPE", value_parser = crate::common::named::reservation_type_parser())]
    kind: ReservationType,
    #[command(flatten)]
    consent: Consent,
}

impl Operation for MoveArgs {
    fn consent(&self) -> Option<&Consent> {
        Some(&self.consent)
    }

    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let actor = actor::find(session, reading, self.key.as_ref())?;
        let new = self.new_key.resolve(&reading.state, session.name())?;
        let held = view::describe_reservation(reading.state.reservation.as_ref());
        if !reading.state.is_held_by(actor.key) {
            return Err(Failure::new(
                Exit::Conflict,
                format!(
                    "this host ({}) does not hold the reservation: {held}",
                    actor.key
                ),
                "only the holder can move the reservation",
            ));
        }
        let aptpl = self.aptpl.resolve(session)?;
        let mut losses = vec![format!(
            "this host ({}) loses the reservation: {held}",
            actor.key
        )];
        if self.unregister {
            losses.push(format!("this host ({}) loses its registration", actor.key));
        }
        let disk = session.name().to_owned();
        let change = Change {
            name: "PR REGISTER AND MOVE",
            steps: vec![Step {
                path: actor.path,
                verb: Verb::Move {
                    key: actor.key,
                    new,
                    unregister: self.unregister,
                    aptpl: aptpl.bit,
                    to: self.to.clone(),
                    relative_target_port: self.target_port,
                },
            }],
            expectation: Box::new(move |after| verify_moved(after, new, &disk)),
            spc2: false,
            remarks: session.disk.remarks.clone(),
        };
        Ok(PreparedChange {
            losses,
            refusals: guard::in_use_refusals(&session.disk),
            aptpl: Some(aptpl),
            ..change.into()
        })
    }
}

fn verify_moved(after: &Condition, new: Key, disk: &str) -> Result<(), Failure> {
    let state = &change::require_read_back(after, disk)?.state;
    if state.is_held_by(new) {
        return Ok(());
    }
    let held = view::describe_reservation(state.reservation.as_ref());
    let what = format!("{new} is not the holder; current reservation: {held}");
    Err(change::read_back_mismatch(&what, disk))
}

impl Operation for ReplaceLostArgs {
    fn consent(&self) -> Option<&Consent> {
        Some(&self.consent)
    }

    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        let new = self.new_key.resolve(&reading.state, session.name())?;
        let losses = reading
            .entries()
            .map(|(entry, _)| {
                let nexus = view::describe_nexus(entry);
                format!("{} at {nexus} loses its registration", entry.key)
            })
            .collect();
        let kind = self.kind;
        let disk = session.name().to_owned();
        let actor = Actor { path: 0, key: new };
        let change = Change {
            name: "PR REPLACE LOST RESERVATION",
            steps: vec![Step {
                path: 0,
                verb: Verb::ReplaceLost { new, kind },
            }],
            expectation: Box::new(move |after| hold::verify_held(after, actor, kind, &disk)),
            spc2: false,
            remarks: session.disk.remarks.clone(),
        };
        Ok(PreparedChange {
            losses,
            refusals: guard::in_use_refusals(&session.disk),
            ..change.into()
        })
    }
}
