//! A log that is reached through the block layer: on `iscsi://…`, an emulated unit, or the paths of
//! a multipath map or an NVMe namespace.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::opening;
use quorum_arbiter::lun::Lun;
use scsi::disk::{AccessMethod, Disk, Options, open_promptly};
use scsi::reservation::{Answer, Reply, Unsent, Verb};
use std::path::Path;
use std::time::Duration;

/// Timeout for opening the unit, and for each command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// An open unit and its registrations.
pub(super) struct OpenLun {
    pub(super) lun: Lun,
    /// A description of each registration.
    pub(super) registered: Vec<String>,
}

/// Returns whether `path` names a logical unit rather than a file.
pub(crate) fn is_unit_name(path: &Path) -> bool {
    let name = path.to_str().unwrap_or_default();
    name.starts_with("emu:") || name.starts_with("iscsi:")
}

/// Opens the paths of a whole multipath map or NVMe namespace, because its block device may queue a
/// command for ever, or repeat a write. Returns `None` for anything else, or if the paths cannot be
/// used directly, for example without privileges.
pub(super) fn open_paths_of_map(path: &Path, context: &Context) -> Option<Lun> {
    let options = Options {
        bound: TIMEOUT,
        ..Options::default()
    };
    let mut disk = opening::open_without_usages(path.to_str()?, &context.global, &options).ok()?;
    let is_nvme = disk.paths.iter().any(|path| path.way == AccessMethod::Nvme);
    (is_nvme || disk.paths.len() > 1).then(|| Lun::on_disk(&mut disk, TIMEOUT).ok())?
}

/// Opens the unit and reads its registrations.
pub(super) fn open(path: &Path, context: &Context) -> Result<OpenLun, Failure> {
    let name = path.to_str().unwrap_or_default();
    let options = Options {
        bound: TIMEOUT,
        ..Options::default()
    };
    let mut disk = opening::open_by(name, &context.global, &options, open_promptly)?;
    let unreachable = |why: String| {
        Failure::new(
            Exit::Transport,
            format!("{name}: {why}"),
            format!("qctl disk show {}", quoted(name)),
        )
    };
    let lun = Lun::on_disk(&mut disk, TIMEOUT).map_err(|error| unreachable(error.to_string()))?;
    let registered = match read_state(&mut disk) {
        Answer::Done(Reply::State(state)) => state
            .registrations
            .iter()
            .map(|entry| format!("key {} is registered on it", entry.key))
            .collect(),
        // A disk without persistent reservations has no registrations.
        Answer::Unsupported => Vec::new(),
        answer @ (Answer::Done(_)
        | Answer::Conflict { .. }
        | Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_)) => {
            let failure = Failure::from_answer(&Verb::ReadState, &answer, "");
            let why = failure.map_or_else(|| "unexpected reply".to_owned(), |one| one.message);
            vec![format!("cannot read its registrations: {why}")]
        }
    };
    Ok(OpenLun { lun, registered })
}

/// Reads the reservation state on the first path that can, or returns the last failure.
fn read_state(disk: &mut Disk) -> Answer {
    let mut answer = Answer::NotSent(Unsent::NoPath(disk.name.clone()));
    for path in &mut disk.paths {
        answer = path.reservations.perform(&Verb::ReadState, TIMEOUT).answer;
        if let Answer::Done(_) = answer {
            break;
        }
    }
    answer
}
