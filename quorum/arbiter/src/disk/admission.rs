//! Runs the admission test on a new quorum disk, before anything is written to it.

use scsi::disk::Disk;
use scsi::procedures::admission::{
    Defect, arbitration_type, declared_defects, rejects_abort, test_paths,
};
use scsi::procedures::fence::reset_unit;
use scsi::procedures::{read_capabilities, read_state, temporary_key};
use scsi::reservation::{Answer, Verb};
use std::time::Duration;

/// Timeout for each command.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// How far the test goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Depth {
    /// Only reads what the disk reports, as for a dry run.
    ReadOnly,
    /// Also registers a temporary key on every path. Unless the lack of a barrier is accepted, it
    /// tries PREEMPT AND ABORT, and resets a disk that rejects that.
    RegisterKey,
}

/// The defects that the operator has accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Accepted {
    /// [`Defect::NoAptpl`].
    pub no_aptpl: bool,
    /// [`Defect::NoBarrier`].
    pub no_barrier: bool,
}

/// The findings about a disk that has passed.
#[derive(Debug)]
pub struct Passed {
    /// Whether it passed only because the lack of APTPL was accepted.
    pub lacks_aptpl: bool,
    /// A message for each path that could not be tested.
    pub warnings: Vec<String>,
}

/// Why a disk has failed. The text follows the name of the disk.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// Its reservations cannot be trusted.
    #[error(transparent)]
    Defect(Defect),
    /// A read failed.
    #[error("does not report its persistent reservations ({1})")]
    Unreadable(Verb, Box<Answer>),
}

/// Tests the disk's persistent reservations.
///
/// # Errors
/// Returns the first defect that is not accepted.
pub fn admit(disk: &mut Disk, accepted: Accepted, depth: Depth) -> Result<Passed, Refusal> {
    let refuse = |defects: &[Defect]| {
        let is_accepted = |defect: &Defect| {
            *defect == Defect::NoAptpl && accepted.no_aptpl
                || *defect == Defect::NoBarrier && accepted.no_barrier
        };
        let refused = defects.iter().find(|defect| !is_accepted(defect));
        refused.map_or(Ok(()), |defect| Err(Refusal::Defect(defect.clone())))
    };
    let unreadable = |verb| |answer| Refusal::Unreadable(verb, Box::new(answer));
    let paths = &mut disk.paths;
    let can = read_capabilities(paths, TIMEOUT).map_err(unreadable(Verb::ReadCapabilities))?;
    let mut defects = declared_defects(&can, arbitration_type(&can, paths.len()));
    refuse(&defects)?;
    let mut warnings = Vec::new();
    if depth == Depth::RegisterKey {
        let state = read_state(paths, TIMEOUT).map_err(unreadable(Verb::ReadState))?;
        let key = temporary_key::unused_key(&state);
        let found = test_paths(paths, &can, key, TIMEOUT);
        defects.extend(found.defects);
        refuse(&defects)?;
        if !accepted.no_barrier
            && rejects_abort(paths, &can, key, TIMEOUT)
            && reset_unit(paths, TIMEOUT).is_err()
        {
            return Err(Refusal::Defect(Defect::NoBarrier));
        }
        warnings.extend(found.untested.iter().map(ToString::to_string));
        warnings.extend(disk.unopened_paths.iter().cloned());
    }
    Ok(Passed {
        lacks_aptpl: defects.contains(&Defect::NoAptpl),
        warnings,
    })
}
