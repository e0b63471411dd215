//! Refuses a disk that is too slow for a benchmark's profile, on which no contender would win.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::disk::round_trip;
use crate::disk::session::Session;
use quorum_arbiter::disk::disk_fit::{Fit, better_profile, describe};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Profile;

/// Fails if the disk is too slow, and warns if it is slower than the profile expects. A dry run
/// only warns. Sends only reads.
pub fn check(
    session: &mut Session,
    profile: Profile,
    mode: Mode,
    is_dry_run: bool,
    context: &mut Context,
) -> Result<(), Failure> {
    let (times, timeout) = (profile.times(mode), session.timeout());
    let Some(took) = round_trip::measure(&mut session.disk, mode, timeout) else {
        return Ok(());
    };
    let text = format!("{} {}", session.name(), describe(&times, took));
    match Fit::of(&times, took) {
        Fit::Good => {}
        Fit::TooSlow if !is_dry_run => {
            let next = match better_profile(&times, took) {
                Some(better) => format!("repeat the command with --profile {}", better.name()),
                None => "use a faster disk, because no profile allows this one".to_owned(),
            };
            let message = format!("the disk is too slow: {text}");
            return Err(Failure::new(Exit::No, message, next));
        }
        Fit::Marginal | Fit::TooSlow => context.output.message(&format!("warning: {text}")),
    }
    Ok(())
}
