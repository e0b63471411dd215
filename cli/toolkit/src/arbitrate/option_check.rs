//! `--check-options`: applies the guards that depend only on the options and the kind of disk.
//!
//! The check reads no more than `qctl disk show`, and takes no lock, so it can run beside the
//! arbiter whose command line it has.

use super::setup::{self, ModeArg};
use super::{Args, log_placement, outcome};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::disk::session::Session;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_protocol::arbitration::Refused;
use scsi::reservation::Verb;

/// Fails as a start with these arguments would.
pub(super) fn run(args: &Args, context: &Context) -> Result<Exit, Failure> {
    args.validate()?;
    let disk = Session::disk_arg(args.disk.clone(), OPEN_TIMEOUT);
    let mut session = Session::open_to_inspect(&disk, context)?;
    setup::refuse_unprotected(args, &setup::site(args, &session.disk)?)?;
    let is_simulated = setup::simulated_host_dir(args).is_some();
    log_placement::check(args, &session.disk, is_simulated)?;
    if args.mode == ModeArg::Scsi2 || has_persistent_reservations(&mut session)? {
        return Ok(Exit::Done);
    }
    let refused = Refused::Unsupported("persistent reservations".into());
    Err(outcome::refusal_error(&args.disk, &refused))
}

fn has_persistent_reservations(session: &mut Session) -> Result<bool, Failure> {
    let Err(failure) = session
        .perform_read(&Verb::ReadState)
        .map_err(Failure::from)
    else {
        return Ok(true);
    };
    // Only a SCSI-2 reservation conflicts with this read.
    let is_refusal = matches!(
        failure.exit,
        Exit::Unsupported | Exit::IllegalRequest | Exit::Conflict
    );
    if is_refusal { Ok(false) } else { Err(failure) }
}
