//! Opens a disk for one qctl command, with the nexus and the lock that the command needs.

use super::{nexus_lock, opening};
use crate::common::exit::Failure;
use crate::common::{Context, Global, output, words};
use scsi::disk::{AccessMethod, Disk, Identity, Options, Purpose};
use scsi::host::session_lock::SessionLock;
use scsi::reservation::Verb;
use scsi::session::DiskSession;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// The disk argument, and the timeout for each command.
#[derive(clap::Args, Clone, Debug)]
pub struct DiskArg {
    /// The disk: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/..., /dev/nvmeXnY, or
    /// emu:FILE?nexus=NAME
    #[arg(value_name = "DISK")]
    pub(crate) disk: String,
    /// How long one command may take
    #[arg(long, value_name = "DURATION", default_value = "10s",
          value_parser = crate::common::args::parse_positive_duration)]
    pub(crate) timeout: Duration,
    /// The interface used to send commands, if the disk supports several
    #[arg(long, value_name = "WAY")]
    pub(crate) via: Option<Via>,
}

impl DiskArg {
    fn options(&self, purpose: Purpose) -> Options<'static> {
        Options {
            bound: self.timeout,
            purpose,
            via: self.via.map(Via::way),
            ..Options::default()
        }
    }
}

/// An interface for sending commands to a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Via {
    /// SCSI commands by SG_IO
    SgIo,
    /// The kernel's IOC_PR calls
    IocPr,
    /// NVMe commands by passthrough
    Nvme,
}

impl Via {
    const fn way(self) -> AccessMethod {
        match self {
            Self::SgIo => AccessMethod::SgIo,
            Self::IocPr => AccessMethod::IocPr,
            Self::Nvme => AccessMethod::Nvme,
        }
    }
}

/// A disk that is open for one command.
pub struct Session {
    /// The disk, and the operations on it.
    pub opened: DiskSession,
    /// The nexus lock, released only after the disk is closed.
    _nexus_lock: Option<SessionLock>,
}

impl Deref for Session {
    type Target = DiskSession;

    fn deref(&self) -> &DiskSession {
        &self.opened
    }
}

impl DerefMut for Session {
    fn deref_mut(&mut self) -> &mut DiskSession {
        &mut self.opened
    }
}

/// The name and identity of a disk, for reports.
#[derive(Clone, Debug)]
pub(crate) struct DiskInfo {
    /// The name that the user gave.
    pub(crate) name: String,
    /// The disk's identity.
    pub(crate) identity: Identity,
}

impl Session {
    /// Opens the disk for a single command, with a nexus that no later command needs to reuse.
    pub fn open(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        Self::open_for(Purpose::Verb, None, arg, &context.global)
    }

    /// Like [`Self::open`], but uses a different iSCSI initiator name.
    pub(crate) fn open_as(
        initiator: String,
        arg: &DiskArg,
        context: &Context,
    ) -> Result<Self, Failure> {
        let global = Global {
            initiator: Some(initiator),
            ..context.global.clone()
        };
        Self::open_for(Purpose::Verb, None, arg, &global)
    }

    /// Builds a disk argument with default options, for callers that have no command line.
    pub const fn disk_arg(disk: String, timeout: Duration) -> DiskArg {
        DiskArg {
            disk,
            timeout,
            via: None,
        }
    }

    /// Opens the disk without creating a missing emulated disk.
    pub(crate) fn open_existing(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        Self::open(arg, context)
    }

    /// Opens the disk to inspect its registrations. The nexus that [`Self::open_to_change`] uses is
    /// treated as this host's.
    pub(crate) fn open_to_inspect(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        Self::open_for(Purpose::Look, None, arg, &context.global)
    }

    /// Opens the disk to change registrations and reservations. Always uses the same nexus, so that
    /// later qctl commands find their own registration. Over iSCSI, a second session of this nexus
    /// would terminate the first, so a lock allows only one session at a time.
    pub(crate) fn open_to_change(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        let lock = nexus_lock::take_if_needed(&[&arg.disk], arg.timeout)?;
        Self::open_for(Purpose::Change, lock, arg, &context.global)
    }

    /// Like [`Self::open_to_inspect`], but does not detect how this host uses the disk. Intended
    /// for listing many disks.
    pub(super) fn open_to_list(arg: &DiskArg, global: &Global) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        let disk = opening::open_without_usages(&arg.disk, global, &arg.options(Purpose::Look))?;
        Ok(Self::of(disk, Purpose::Look, None, arg, global))
    }

    /// Opens the disk for `purpose`. A caller that already holds the nexus lock passes `None`.
    pub(crate) fn open_for(
        purpose: Purpose,
        lock: Option<SessionLock>,
        arg: &DiskArg,
        global: &Global,
    ) -> Result<Self, Failure> {
        let disk = opening::open(&arg.disk, global, &arg.options(purpose))?;
        Ok(Self::of(disk, purpose, lock, arg, global))
    }

    fn of(
        disk: Disk,
        purpose: Purpose,
        lock: Option<SessionLock>,
        arg: &DiskArg,
        global: &Global,
    ) -> Self {
        // Probing a path drains its unit attentions. A read-only command must not do that on a
        // nexus that it shares with the rest of this host. Our own iSCSI session is private, so
        // probing it is safe.
        let may_try = purpose == Purpose::Change || disk.paths[0].way == AccessMethod::Iscsi;
        let trace: fn(&str, &Verb) = if global.trace { trace_verb } else { |_, _| {} };
        let mut session = Self {
            opened: DiskSession::new(disk, arg.timeout, trace),
            _nexus_lock: lock,
        };
        if may_try {
            session.probe_paths();
        }
        session
    }

    /// Returns the disk's name and identity.
    pub(crate) fn disk_info(&self) -> DiskInfo {
        DiskInfo {
            name: self.disk.name.clone(),
            identity: self.disk.identity.clone(),
        }
    }
}

fn trace_verb(path: &str, verb: &Verb) {
    output::trace(&format!("{path}: -> {}", words::describe_verb(verb)));
}

/// Sessions for the tests of this crate.
#[cfg(test)]
pub(crate) mod sessions {
    use super::*;
    use std::path::Path;

    /// Opens one emulated disk through several nexuses.
    pub(crate) fn open_multipath_session(directory: &Path, nexuses: &[&str]) -> Session {
        let mut disks = nexuses.iter().map(|nexus| {
            let name = format!("emu:{}?nexus={nexus}", directory.join("q").display());
            scsi::disk::open(&name, &Options::default()).unwrap()
        });
        let mut disk = disks.next().unwrap();
        disk.paths.extend(disks.flat_map(|disk| disk.paths));
        Session {
            opened: DiskSession::new(disk, Duration::from_secs(60), |_, _| {}),
            _nexus_lock: None,
        }
    }
}
