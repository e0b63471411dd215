//! An emulated disk for tests of programs that use an [`election`](crate::election).
//!
//! All nodes run in the test's process, with the real protocol and on the real clock. A test needs
//! no privileges, and uses only a temporary directory.

use crate::election::{Builder, Election};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Profile, Times};
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{OpenError, Options};
use scsi::reservation::ResetScope;
use scsi::wire::cdb::{Cdb, Command};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Duration;

const PATHS_MAX: u8 = 8;

/// How long the test's own accesses wait for the disk's file.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A blank disk of 4 MiB with faults that a test controls. Dropping it switches it off and deletes
/// its files.
#[derive(Debug)]
pub struct Disk {
    dir: tempfile::TempDir,
    paths: u8,
    /// Commands hold the read lock, so a fault begins between commands.
    faults: Arc<RwLock<Faults>>,
}

#[derive(Debug, Default)]
struct Faults {
    is_off: bool,
    /// Pairs of a node and one of its paths.
    cut: BTreeSet<(u8, u8)>,
    write_protected: BTreeSet<u8>,
}

impl Disk {
    /// Creates a disk to which each node has one path.
    ///
    /// # Errors
    /// The temporary directory cannot be written.
    pub fn new() -> io::Result<Self> {
        Self::with_paths(1)
    }

    /// Creates a disk to which each node has this many paths, numbered from 0.
    ///
    /// # Errors
    /// `paths` is not from 1 to 8, or the temporary directory cannot be written.
    pub fn with_paths(paths: u8) -> io::Result<Self> {
        if !(1..=PATHS_MAX).contains(&paths) {
            let why = format!("a node needs 1 to {PATHS_MAX} paths, not {paths}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let dir = tempfile::Builder::new()
            .prefix("quorum-testing-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let disk = Self {
            dir,
            paths,
            faults: Arc::default(),
        };
        let sized = format!("{}&size=4M", disk.name());
        scsi::emulated::open(&sized, TIMEOUT).map_err(io::Error::other)?;
        Ok(disk)
    }

    /// Returns the settings of a node with its own paths and directories, which may create the log.
    ///
    /// Its times tolerate stalls of a second, so a blank disk or a dead leader's takes some seconds
    /// to win. On an idle machine, [`Builder::profile`] makes tests faster.
    pub fn election(&self, node: u8) -> Builder {
        let name = self.name_for(&format!("node{node}"));
        let mut builder = Election::builder(name, "test", node).create_log_if_blank();
        let (paths, faults) = (self.paths, Arc::clone(&self.faults));
        builder.times = Ok(tolerant_times());
        builder.simulated_host = Some(self.host_files(node));
        builder.open_disk = Arc::new(move |name, options| {
            let open = |path| open_path(name, options, (node, path), &faults);
            let mut disk = open(0)?;
            for path in 1..paths {
                disk.paths.extend(open(path)?.paths);
            }
            Ok(disk)
        });
        builder
    }

    /// Makes every command on one path of a node time out.
    ///
    /// # Panics
    /// Panics if there is no such path.
    pub fn cut(&self, node: u8, path: u8) {
        assert!(path < self.paths, "there is no path {path}");
        self.faults().cut.insert((node, path));
    }

    /// Makes the disk reject a node's writes, while its reads and reservations still work.
    pub fn fail_writes(&self, node: u8) {
        self.faults().write_protected.insert(node);
    }

    /// Undoes [`Self::cut`] and [`Self::fail_writes`] for a node.
    pub fn repair(&self, node: u8) {
        let mut faults = self.faults();
        faults.cut.retain(|(whose, _)| *whose != node);
        faults.write_protected.remove(&node);
    }

    /// Makes every command time out until [`Self::power_on`]. The disk has no cache to lose.
    pub fn power_off(&self) {
        self.faults().is_off = true;
    }

    /// Restarts the disk if it is off. It then reports the power loss to every node.
    ///
    /// # Errors
    /// The disk's file cannot be written.
    pub fn power_on(&self) -> io::Result<()> {
        let mut faults = self.faults();
        if faults.is_off {
            let mut unit = scsi::emulated::open(&self.name(), TIMEOUT).map_err(io::Error::other)?;
            unit.power_cycle(TIMEOUT).map_err(io::Error::other)?;
            faults.is_off = false;
        }
        Ok(())
    }

    /// Returns a name with which `qctl` reaches the disk, regardless of all faults.
    #[must_use]
    pub fn name(&self) -> String {
        self.name_for("operator")
    }

    /// Returns the value of `QCTL_HOST_FILES` with which `qctl disk held` shows a node.
    #[must_use]
    pub fn host_files(&self, node: u8) -> PathBuf {
        self.dir.path().join(format!("node{node}"))
    }

    fn name_for(&self, nexus: &str) -> String {
        format!(
            "emu:{}?nexus={nexus}",
            self.dir.path().join("disk").display()
        )
    }

    fn faults(&self) -> RwLockWriteGuard<'_, Faults> {
        self.faults.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.power_off();
    }
}

fn tolerant_times() -> Times {
    let ms = Duration::from_millis;
    Times {
        defend_interval: ms(700),
        lateness: ms(100),
        command_bound: ms(490),
        challenge_wait: ms(3200),
        self_stop: ms(3100),
        ..Profile::Default.times(Mode::Persistent)
    }
}

fn open_path(
    name: &str,
    options: &Options<'_>,
    (node, path): (u8, u8),
    faults: &Arc<RwLock<Faults>>,
) -> Result<scsi::disk::Disk, OpenError> {
    let connect = |device| {
        let faults = Arc::clone(faults);
        Box::new(Cable {
            device,
            node,
            path,
            faults,
        }) as Box<dyn Device>
    };
    let options = Options {
        wrap_device: Some(&|_, devices| devices.into_iter().map(connect).collect()),
        ..*options
    };
    scsi::disk::open(&format!("{name}-path{path}"), &options)
}

struct Cable {
    device: Box<dyn Device>,
    node: u8,
    path: u8,
    faults: Arc<RwLock<Faults>>,
}

impl Cable {
    fn send<T, E: From<DeviceError>>(
        &mut self,
        command: impl FnOnce(&mut dyn Device, &Faults) -> Result<T, E>,
    ) -> Result<T, E> {
        let faults = self.faults.read().unwrap_or_else(PoisonError::into_inner);
        if faults.is_off || faults.cut.contains(&(self.node, self.path)) {
            return Err(DeviceError::TimedOut.into());
        }
        command(&mut self.device, &faults)
    }
}

impl Device for Cable {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let node = self.node;
        self.send(|device, faults| {
            let (status, sense) = match Command::parse(cdb.as_bytes()) {
                Ok(Command::Write { .. }) if faults.write_protected.contains(&node) => {
                    let write_protected = Sense::new(0x07, 0x27, 0x00);
                    (Status::CHECK_CONDITION, Some(write_protected))
                }
                // Nothing here outlives the host, whose busy file system would only cause timeouts.
                Ok(Command::SynchronizeCache { .. }) => (Status::GOOD, None),
                Ok(_) | Err(_) => return device.execute(cdb, data, bound),
            };
            Ok(Completion {
                status,
                sense,
                transferred: 0,
            })
        })
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        self.send(|device, _| device.reset(scope, escalate, bound))
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        self.send(|device, _| device.clear_task_set(bound))
    }
}
