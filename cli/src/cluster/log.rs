//! Creates a cluster's log on its quorum disk, with the same safety checks as for any other log.

use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::words::quoted;
use qctl_toolkit::disk::admission::{Admitted, Depth, Requirements};
use qctl_toolkit::disk::plan::{Consent, is_unstable_name};
use qctl_toolkit::disk::{exclusion, opening};
use qctl_toolkit::log::destination::{Destination, Wish};
use qctl_toolkit::log::failure;
use qctl_toolkit::log::progress::Bar;
use quorum_core::arbitration::Mode;
use quorum_service::membership::founding::{
    DiskError, LogLabel, LogOnDisk, Overwrite, Recovery, new_log_bytes, prepare_disk,
};
use scsi::disk::{Disk, Options};
use std::path::Path;

/// What to do with the disk space after the log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RemainingSpace<'a> {
    /// Erase the previous content.
    Erase,
    /// Keep the existing content, which may include files that groups use.
    Keep(&'a Recovery),
}

/// Checks that the disk may be overwritten. Returns `false` after a dry run.
pub(crate) fn approve_overwrite(
    verb: &'static str,
    disk: &str,
    consent: &Consent,
    accept_shared_content: bool,
    context: &mut Context,
) -> Result<bool, Failure> {
    opening::refuse_file(disk)?;
    // The search takes as long as writing the log, so it is left out if it cannot change anything.
    let is_identified = consent.wwid.is_some() || !is_unstable_name(disk);
    let is_approved = consent.yes && consent.token.is_none() && is_identified;
    let searched_bytes: fn(u64) -> u64 = if is_approved { |_| 0 } else { new_log_bytes };
    let sizing = Wish {
        size: None,
        segments: None,
        segment_size: None,
        accept_shared_content,
        searched_bytes: Some(searched_bytes),
        may_leave_room: false,
    };
    Ok(Destination::prepare(verb, Path::new(disk), &sizing, consent, context)?.is_some())
}

/// Checks that a new quorum disk may be overwritten, and that it passes the admission test. Returns
/// `None` after a dry run.
pub(crate) fn approve_new_disk(
    verb: &'static str,
    disk: &str,
    requirements: Requirements,
    consent: &Consent,
    accept_shared_content: bool,
    context: &mut Context,
) -> Result<Option<Admitted>, Failure> {
    if consent.dry_run {
        opening::refuse_file(disk)?;
        admit(disk, requirements, Depth::ReadOnly, context)?;
    }
    if !approve_overwrite(verb, disk, consent, accept_shared_content, context)? {
        return Ok(None);
    }
    admit(disk, requirements, Depth::RegisterKey, context).map(Some)
}

fn admit(
    disk: &str,
    requirements: Requirements,
    depth: Depth,
    context: &Context,
) -> Result<Admitted, Failure> {
    let admitted = requirements.admit(open(disk, context)?, depth)?;
    if requirements.mode == Mode::Spc2 {
        exclusion::require_for_new_disk(open(disk, context)?, depth, &context.global)?;
    }
    Ok(admitted)
}

/// Creates the log at the start of an approved disk, and a partition for the remaining space.
pub(crate) fn make_log(
    disk: &str,
    label: &LogLabel,
    rest: RemainingSpace<'_>,
    context: &mut Context,
) -> Result<LogOnDisk, Failure> {
    // The name goes to the node's service.
    let opened = open(&opening::absolute_name(disk), context)?;
    let bar = Bar::new(context, "writing", 0);
    let progress = &mut |done, all| bar.set_progress(done, all);
    let made = match rest {
        RemainingSpace::Erase => prepare_disk(opened, label, Overwrite::Everything, progress),
        RemainingSpace::Keep(recovery) => recovery.prepare_shared_disk(opened, progress),
    };
    made.map_err(|why| {
        if let DiskError::Log(error) = &why {
            return failure::from_create(Path::new(disk), error);
        }
        if matches!(why, DiskError::LogTooSmall) {
            let next =
                "use an empty shared disk of 1 GiB or more: qctl cluster recover --disk DISK";
            return Failure::new(Exit::Unsafe, format!("{disk}: {why}"), next);
        }
        let next = format!("qctl disk show {}", quoted(disk));
        Failure::new(Exit::Transport, format!("{disk}: {why}"), next)
    })
}

fn open(disk: &str, context: &Context) -> Result<Disk, Failure> {
    opening::open(disk, &context.global, &Options::default())
}
