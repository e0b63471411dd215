//! The one way to contend for a disk, which `qctl arbitrate`, `qctl log retime`, elections, a
//! program's own arbiter and the service share. The arbitration machine then refuses a disk that
//! lacks the chosen protocol, APTPL or a barrier.
//!
//! | step | what it does | what the caller does next |
//! |---|---|---|
//! | [`SessionLocks::take`] | over iSCSI, takes the host's lock before the login | nothing |
//! | [`Guards::open`] | opens and identifies the disk, checks what uses it | chooses the paths |
//! | [`CheckedDisk::drain`] | flushes or finds old writes | opens and validates its log |
//! | [`ReadyDisk::contend`] | takes the host's lock, starts the arbiter | feeds the arbiter |
//!
//! Each step needs the result of the previous one, so no caller can skip a guard. [`Guards`] has
//! no default, so each caller must state its choice for a new one. Nothing is reserved before
//! the last step, and only [`ReadyDisk::check_enforcement`] registers a key.

mod drain;
mod enforcement;
mod error;
mod host_files;
mod identity;
mod known_disk;
mod local_use;
mod open_files;
mod sessions;
mod shared_content;
#[cfg(test)]
mod tests;
mod writers;

pub use error::SetupError;
pub use host_files::{directories, settings, state_dir_of};
pub use identity::{ExpectedDisk, WWID_CURE, name_in_files, no_wwid_warning, unique_name};
pub use known_disk::{KnownDisks, MovedDisk};
pub use local_use::LocalUse;
pub use sessions::SessionLocks;
pub use shared_content::SharedContent;
pub use writers::{DeviceStack, Writer};

use crate::arbiter::{
    Arbiter, ContendOptions, Preparation, QuorumLog, Settings, StartError, start_on_disk,
};
use crate::lun::Lun;
use crate::process::threads;
use quorum_protocol::arbitration::Config;
use scsi::disk::{Disk, Purpose};
use scsi::reservation::Key;
use std::sync::mpsc::channel;
use std::time::Duration;

/// Timeout for opening the disk, and for each query before an arbiter starts.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// What must hold before this host contends for a disk.
#[derive(Clone, Copy, Debug)]
pub struct Guards<'a> {
    /// The disk that the name must lead to.
    pub expected: ExpectedDisk<'a>,
    /// The disks that the name has led to before, unless the caller keeps its own record.
    pub known_disks: Option<&'a KnownDisks>,
    /// Whether anything else on this host may use the disk.
    pub local_use: LocalUse<'a>,
    /// Whether the disk may belong to other cluster software.
    pub shared_content: SharedContent,
}

impl<'a> Guards<'a> {
    /// Opens a disk for arbitration, and checks it. `transport` connects to the disk, which may be
    /// traced, simulated or hosted by a peer.
    ///
    /// # Errors
    /// Returns the error of `transport`, or what `refusal` makes of a guard's.
    pub fn open<E>(
        self,
        sessions: SessionLocks,
        transport: impl FnOnce(Purpose) -> Result<Disk, E>,
        refusal: impl FnOnce(SetupError) -> E,
    ) -> Result<CheckedDisk<'a>, E> {
        let mut disk = transport(Purpose::Arbitrate)?;
        self.check(&disk)
            .and_then(|()| self.shared_content.check(&mut disk))
            .map_err(refusal)?;
        Ok(CheckedDisk {
            disk,
            guards: self,
            sessions,
        })
    }

    /// Checks a disk that was opened for another purpose, to report a refusal early.
    ///
    /// # Errors
    /// See [`SetupError`].
    pub fn check(self, disk: &Disk) -> Result<(), SetupError> {
        self.check_identity(disk)?;
        self.local_use.check(disk)
    }

    /// Checks only that the name leads to the right disk.
    ///
    /// # Errors
    /// See [`SetupError`].
    pub fn check_identity(self, disk: &Disk) -> Result<(), SetupError> {
        self.expected.check(disk)?;
        self.known_disks.map_or(Ok(()), |known| known.check(disk))
    }
}

/// An open disk that has passed its guards.
#[derive(Debug)]
pub struct CheckedDisk<'a> {
    disk: Disk,
    guards: Guards<'a>,
    sessions: SessionLocks,
}

impl CheckedDisk<'_> {
    /// Returns the disk. Remove unwanted paths now, because flushing a dead one may hang.
    pub const fn disk(&mut self) -> &mut Disk {
        &mut self.disk
    }

    /// Flushes this host's old writes, as [`LocalUse`] demands, and remembers the disk. Also
    /// returns warnings for the user.
    ///
    /// # Errors
    /// Fails if writes are still in flight.
    pub fn drain(self) -> Result<(ReadyDisk, Vec<String>), SetupError> {
        let disk = self.disk;
        let (mut warnings, has_old_writes) = match self.guards.local_use {
            LocalUse::Refused { .. } => (flush_writes(&disk)?, false),
            LocalUse::WhileHeld => (Vec::new(), stack_on(&disk).find_writer().is_some()),
        };
        // A full state directory must not prevent a failover.
        if let Some(Err(error)) = self.guards.known_disks.map(|known| known.remember(&disk)) {
            warnings.push(error.to_string());
        }
        let preparation = Preparation {
            has_old_writes,
            former_keys: Vec::new(),
            rehearses_changes: false,
            locks: self.sessions.0,
        };
        Ok((ReadyDisk { disk, preparation }, warnings))
    }
}

/// A disk for which this host may contend.
#[derive(Debug)]
pub struct ReadyDisk {
    disk: Disk,
    preparation: Preparation,
}

impl ReadyDisk {
    /// Returns the disk, from which [`Lun::on_disk`] makes the log's unit.
    pub const fn disk(&mut self) -> &mut Disk {
        &mut self.disk
    }

    /// Tests that the disk refuses this host if another node holds it, or that its paths agree if
    /// it is free. Call this before a [`Lun`] takes the disk's devices. A cluster tests its disks
    /// from the running service.
    ///
    /// # Errors
    /// [`SetupError::NotEnforced`], [`SetupError::Unfit`].
    pub fn check_enforcement(&mut self, config: &Config) -> Result<(), SetupError> {
        enforcement::check(&mut self.disk, config)
    }

    /// Lets the arbiter take the disk from these keys although they have other times. Their owners
    /// must never lead.
    pub fn succeed(&mut self, former_keys: Vec<Key>) {
        self.preparation.former_keys = former_keys;
    }

    /// Lets an owner time a reservation change now and then, because no challenger does.
    pub const fn rehearse_changes(&mut self) {
        self.preparation.rehearses_changes = true;
    }

    /// Counts a mount that the host does not show yet as old writes.
    pub const fn expect_writes(&mut self) {
        self.preparation.has_old_writes = true;
    }

    /// Locks the disk's nexuses on this host, and starts an arbiter on all its paths. `log` reads
    /// the hand-over marker, which need not be on `lun`.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn contend(
        self,
        lun: Option<&Lun>,
        log: Option<Box<dyn QuorumLog>>,
        settings: Settings,
        options: ContendOptions,
    ) -> Result<Arbiter, StartError> {
        start_on_disk(self.disk, lun, log, settings, options, self.preparation)
    }
}

/// Applies the guards of [`LocalUse::Refused`] for a host that registers without an arbiter:
/// refuses a disk that is in use, and flushes old writes while the disk still rejects them. Returns
/// warnings for the user.
///
/// # Errors
/// See [`SetupError`].
pub fn end_local_writes(disk: &Disk) -> Result<Vec<String>, SetupError> {
    LocalUse::Refused { to_mount: None }.check(disk)?;
    flush_writes(disk)
}

fn flush_writes(disk: &Disk) -> Result<Vec<String>, SetupError> {
    let warnings = drain::sync_block_devices(disk)?;
    drain::await_direct_writes(&stack_on(disk)).map(|()| warnings)
}

fn stack_on(disk: &Disk) -> DeviceStack {
    DeviceStack::on(disk.paths.iter().map(|path| path.name.as_str()))
}

/// Runs `work` on a thread, which is abandoned if it hangs in the kernel.
pub fn within<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = channel();
    threads::spawn("setup", move || drop(sender.send(work()))).ok()?;
    result.recv_timeout(timeout).ok()
}
