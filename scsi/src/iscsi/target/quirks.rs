//! Imitates the quirks of storage arrays, hypervisors and drivers that stand between a host and its
//! logical unit. Each imitates one trait from a description or from source code, and says nothing
//! about the rest of that product.
//!
//! For quirks of the logical unit itself, see [`crate::logical_unit::Behaviour`]. In this module,
//! "the first address" means the server's first listen address.

use crate::procedures::transient::ALUA_TRANSITION;
use crate::wire::cdb::{Cdb, Command, PrInAction, PrOutAction};
use crate::wire::sense::Sense;
use std::fmt;
use std::time::Duration;

/// Idle time after which [`Quirk::EndsSilent`] terminates a session.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Duration of a reservation change under [`Quirk::SlowChanges`].
pub(super) const SLOW_CHANGE: Duration = Duration::from_millis(200);

/// Interval between two transitions of [`Quirk::AluaTransition`].
const TRANSITION_INTERVAL: Duration = Duration::from_secs(10);

/// Duration of one transition.
const TRANSITION: Duration = Duration::from_secs(1);

/// INVALID COMMAND OPERATION CODE.
const INVALID_OPCODE: Sense = Sense::new(0x05, 0x20, 0x00);

/// INVALID FIELD IN CDB.
const INVALID_FIELD: Sense = Sense::new(0x05, 0x24, 0x00);

/// A quirk of a real array.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Quirk {
    /// The target redirects logins from its first listen address to its last. Clustered arrays
    /// redirect every login.
    Redirects,
    /// The target accepts only `CHAP_A=5` (MD5), like LIO before Linux 5.4 and NAS devices based on
    /// it.
    OneAlgorithm,
    /// A session is terminated after 5 s without traffic (FreeBSD, TrueNAS).
    EndsSilent,
    /// The target's first listen address is an ALUA standby port. On that port, medium access and
    /// reservation commands fail with sense 02/04/0B.
    Standby,
    /// All ports of an initiator share one registration (3PAR, CLARiiON).
    OneRegistration,
    /// When the holder preempts a non-holder, PREEMPT returns GOOD but removes no registration.
    /// Linux's NVMe target did this from 6.13 until it was fixed.
    PreemptSpares,
    /// Every reset fails, without a statement that it is unsupported. Linux's driver for Hyper-V
    /// and Azure (`storvsc_drv.c`) has no handler for a LUN reset, so `scsi_ioctl_reset` returns EIO.
    NoReset,
    /// PREEMPT AND ABORT is rejected, and the disk does not list its commands. Google's list of the
    /// commands of a Persistent Disk in multi-writer mode lacks it.
    NoAbort,
    /// Both [`Self::NoReset`] and [`Self::NoAbort`], so nothing ends a deposed owner's writes. No
    /// product is known to combine them.
    NoBarrier,
    /// Each session hides two paths. REGISTER covers both, writes alternate between them, and READ
    /// FULL STATUS is rejected, as with `qemu-pr-helper.c` over a host's multipath map.
    HostMultipath,
    /// The disk has no vital product data, and so no WWID, like a VMware disk without
    /// `disk.EnableUUID`.
    NoWwid,
    /// Each PERSISTENT RESERVE OUT takes 200 ms. SCST's `scst_pr_sync_device_file` syncs a file
    /// twice for each change with APTPL. The duration is not a measurement.
    SlowChanges,
    /// In the last second of every ten, all ports are in an ALUA transition, and commands fail with
    /// sense 02/04/0A. Linux's `scsi_dh_alua.c` repeats such commands.
    AluaTransition,
}

impl Quirk {
    /// All quirks.
    pub const ALL: &[Self] = &[
        Self::Redirects,
        Self::OneAlgorithm,
        Self::EndsSilent,
        Self::Standby,
        Self::OneRegistration,
        Self::PreemptSpares,
        Self::NoReset,
        Self::NoAbort,
        Self::NoBarrier,
        Self::HostMultipath,
        Self::NoWwid,
        Self::SlowChanges,
        Self::AluaTransition,
    ];

    /// The name that users type.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Redirects => "redirects",
            Self::OneAlgorithm => "one-algorithm",
            Self::EndsSilent => "ends-silent",
            Self::Standby => "standby",
            Self::OneRegistration => "one-registration",
            Self::PreemptSpares => "preempt-spares",
            Self::NoReset => "no-reset",
            Self::NoAbort => "no-abort",
            Self::NoBarrier => "no-barrier",
            Self::HostMultipath => "host-multipath",
            Self::NoWwid => "no-wwid",
            Self::SlowChanges => "slow-changes",
            Self::AluaTransition => "alua-transition",
        }
    }

    /// The quirk with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|known| known.name() == name)
    }
}

impl fmt::Display for Quirk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns whether resets fail.
pub(super) fn fails_resets(quirks: &[Quirk]) -> bool {
    quirks.contains(&Quirk::NoReset) || quirks.contains(&Quirk::NoBarrier)
}

/// Returns the sense with which a quirk rejects this command before the unit sees it. `now` counts
/// from the target's start.
pub(super) fn rejection(quirks: &[Quirk], now: Duration, cdb: &Cdb) -> Option<Sense> {
    let has = |quirk| quirks.contains(&quirk);
    let into_interval = now.as_millis() % TRANSITION_INTERVAL.as_millis();
    if has(Quirk::AluaTransition)
        && into_interval + TRANSITION.as_millis() >= TRANSITION_INTERVAL.as_millis()
        && !is_allowed_in_standby(*cdb.as_bytes().first()?)
    {
        return Some(ALUA_TRANSITION);
    }
    let lacks_abort = has(Quirk::NoAbort) || has(Quirk::NoBarrier);
    match Command::parse(cdb.as_bytes()) {
        Ok(Command::PersistentReserveOut {
            action: PrOutAction::PreemptAndAbort,
            ..
        }) if lacks_abort => Some(INVALID_FIELD),
        Ok(Command::ReportSupportedOperationCodes { .. }) if lacks_abort => Some(INVALID_OPCODE),
        Ok(Command::PersistentReserveIn {
            action: PrInAction::ReadFullStatus,
            ..
        }) if has(Quirk::HostMultipath) => Some(INVALID_FIELD),
        Ok(Command::Inquiry { vpd: Some(_), .. }) if has(Quirk::NoWwid) => Some(INVALID_FIELD),
        Ok(_) | Err(_) => None,
    }
}

/// Returns whether a login request offers a `CHAP_A` value other than `5`.
pub(super) fn offers_non_md5_chap(text: &[u8]) -> bool {
    text.split(|byte| *byte == 0)
        .any(|pair| pair.starts_with(b"CHAP_A=") && pair != b"CHAP_A=5")
}

/// Returns whether a standby port executes this operation code (SPC-4 5.15.2.4.4).
pub(super) const fn is_allowed_in_standby(operation_code: u8) -> bool {
    // REQUEST SENSE, INQUIRY, REPORT LUNS, and MAINTENANCE IN, which reports the groups of ports.
    matches!(operation_code, 0x03 | 0x12 | 0xa0 | 0xa3)
}
