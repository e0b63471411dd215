//! Checks that a profile suits a new cluster and its disks.

use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::disk::{opening, round_trip};
use quorum_arbiter::disk::disk_fit::{
    Fit, describe, describe_change, fastest_profile, round_trip_limit,
};
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use scsi::disk::Options;
use scsi::procedures::change_time;

/// Times reservation changes on a disk that has passed the admission test. Refuses it if they would
/// time out, because no node could then take it. `command` selects the profile that follows it.
pub(super) fn check_changes(
    (profile, mode): (Profile, Mode),
    disk: &str,
    command: &str,
    context: &mut Context,
) -> Result<(), Failure> {
    if mode != Mode::Persistent {
        return Ok(());
    }
    let (options, times) = (Options::default(), profile.times(mode));
    let mut opened = opening::open(disk, &context.global, &options)?;
    let took = change_time::measure(&mut opened.paths, options.bound);
    let Some(took) = took.filter(|took| Fit::of(&times, *took) == Fit::TooSlow) else {
        return Ok(());
    };
    let text = format!("{disk} {}", describe_change(&times, took));
    let next = match fastest_profile(took) {
        Some(slower) => format!("use the profile {0}: {command}{0}", slower.name()),
        None => "no profile is slow enough, so use a faster disk".to_owned(),
    };
    if took < times.command_bound {
        context.output.message(&format!("warning: {text}; {next}"));
        return Ok(());
    }
    let message = format!(
        "{disk} takes {} ms for a reservation change, but under the profile {} a change times out \
         after {} ms, so no node could take it. Nothing was written",
        took.as_micros().div_ceil(1000),
        profile.name(),
        times.command_bound.as_millis()
    );
    Err(Failure::new(Exit::Unsafe, message, next))
}

/// Measures a disk, and warns if it needs a slower profile. It never chooses one, because an idle
/// array says little about a busy one.
pub(super) fn warn_if_too_fast(profile: Profile, mode: Mode, disk: &str, context: &mut Context) {
    let options = Options::default();
    let opened = opening::open(disk, &context.global, &options).ok();
    let took = opened.and_then(|mut opened| round_trip::measure(&mut opened, mode, options.bound));
    let Some(took) = took else {
        return;
    };
    let times = profile.times(mode);
    match Fit::of(&times, took) {
        Fit::Good => return,
        Fit::Marginal => {
            let text = format!("warning: {disk} {}", describe(&times, took));
            return context.output.message(&text);
        }
        Fit::TooSlow => {}
    }
    let advice = match fastest_profile(took) {
        Some(slower) => format!("Run: qctl cluster set profile={}", slower.name()),
        None => "No profile is slow enough, so use a faster disk".to_owned(),
    };
    context.output.message(&format!(
        "warning: {disk} takes {} ms for a command, but the profile {} allows {} ms. {advice}",
        took.as_millis(),
        profile.name(),
        round_trip_limit(&times).as_millis()
    ));
}
