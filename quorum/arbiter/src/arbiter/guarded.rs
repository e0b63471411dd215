//! Takes a program's own arbiter through the guards of every other contender.

use super::{Arbiter, ContendOptions, QuorumLog, Settings, StartError};
use crate::disk::classify::Contents;
use crate::lun::Lun;
use crate::setup::{
    ExpectedDisk, Guards, KnownDisks, LocalUse, ReadyDisk, SessionLocks, SetupError, SharedContent,
};
use scsi::disk::Disk;
use std::io;

/// The risks that a program accepts in [`Arbiter::start_with_consent`]. Those of the disk's
/// features are in the [`Policy`](quorum_protocol::arbitration::Policy).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Consent {
    /// Accepts a disk with the signature of other cluster software, whose hosts are locked out.
    pub shared_content: bool,
    /// Accepts the disk with this WWID, although its name has led to another before.
    pub wwid: Option<String>,
}

impl Arbiter {
    /// Like [`Self::start_on_disk`], for a disk that it would refuse.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start_with_consent(
        disk: Disk,
        log: Option<&Lun>,
        settings: Settings,
        consent: &Consent,
    ) -> Result<Self, StartError> {
        let ready = prepare(disk, log, &settings, consent).map_err(refusal)?;
        let reader = log.map(|lun| Box::new(lun.reader()) as Box<dyn QuorumLog>);
        ready.contend(log, reader, settings, ContendOptions::default())
    }
}

fn prepare(
    disk: Disk,
    log: Option<&Lun>,
    settings: &Settings,
    consent: &Consent,
) -> Result<ReadyDisk, SetupError> {
    let known_disks = KnownDisks {
        state_dir: settings.state_dir.clone(),
        cluster: settings.config.cluster.to_string(),
        accepted: consent.wwid.clone(),
    };
    let shared_content = match log {
        _ if consent.shared_content => SharedContent::Unchecked,
        None => SharedContent::Refused,
        // The log's unit has taken the devices through which the disk is read.
        Some(lun) => match Contents::of_storage(&lun.reader()).shared() {
            Some(content) => return Err(SetupError::SharedContent(content)),
            None => SharedContent::Unchecked,
        },
    };
    let guards = Guards {
        expected: ExpectedDisk::Any,
        known_disks: Some(&known_disks),
        local_use: LocalUse::Refused { to_mount: None },
        shared_content,
    };
    // The program has already logged in.
    let checked = guards.open(SessionLocks::NOT_NEEDED, |_| Ok(disk), |error| error)?;
    let (mut ready, _warnings) = checked.drain()?;
    ready.check_enforcement(&settings.config)?;
    Ok(ready)
}

fn refusal(error: SetupError) -> StartError {
    let advice = match error {
        SetupError::Lock(error) => return error.into(),
        SetupError::MovedDisk(_) | SetupError::SharedContent(_) => {
            "use the right disk, or see `Arbiter::start_with_consent`"
        }
        SetupError::InUse(_)
        | SetupError::HiddenMount(_)
        | SetupError::OpenForWriting(_)
        | SetupError::Attached(_)
        | SetupError::SessionInUse(_) => "use the disk only while this node owns it",
        SetupError::OtherDisk(_)
        | SetupError::Record { .. }
        | SetupError::OpenHangs(_)
        | SetupError::FlushHangs(_)
        | SetupError::NotEnforced(_)
        | SetupError::Unfit(_)
        | SetupError::NotSimulated => "run `qctl disk check`",
    };
    io::Error::new(io::ErrorKind::InvalidInput, format!("{error}; {advice}")).into()
}
