//! Opens SCSI paths for SG_IO, and follows the paths of a multipath map as they come and go.
//!
//! Invariants:
//! * The kernel reuses the names of device nodes, so a path is identified by its [`Route`]. Every
//!   handle is opened through the route, however late.
//! * A path of a map sends nothing while the kernel has it blocked or offline.

use super::confirm::{Query, scsi_check};
use super::identity;
use super::map::FollowedBlock;
use super::open::{command_nodes, ensure_same_disk, open_first_available};
use super::resolve::{ResolvedDevice, ScsiDisk, disk_at, disk_of_block, resolve};
use super::sg_io::SgIo;
use super::sysfs::{self, Roots};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::disk::Remarks;
use crate::disk::attempt::{Attempt, Progress, gather, timeout_error};
use crate::disk::paths::{path_from_device, path_from_lazy_device};
use crate::disk::same_unit::{SameUnit, read_names};
use crate::disk::{AccessMethod, Disk, OpenError, Options, Path, Wait};
use crate::reservation::{NexusId, ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The smallest page size in bytes, and so the least that a segment of a buffer holds.
const PAGE_BYTES: usize = 4096;

/// The attributes that identify a path.
#[derive(Clone, Debug)]
struct Route {
    /// The sysfs directory, which names the adapter, the session or remote port, and the LUN.
    device: PathBuf,
    wwid: Option<String>,
    /// All world-wide names of the unit. A rescan may add one, and make it the WWID.
    names: Vec<String>,
    nexus: Option<NexusId>,
}

impl Route {
    fn of(disk: &ScsiDisk, roots: &Roots) -> Self {
        let unit = identity::of_scsi(disk, roots);
        Self {
            device: disk.device.clone(),
            wwid: unit.wwid,
            names: unit.names,
            nexus: identity::nexus_of_scsi(disk),
        }
    }

    fn leads_to(&self, wwid: &str) -> bool {
        self.wwid.iter().chain(&self.names).any(|name| name == wwid)
    }
}

/// A path that can be opened.
#[derive(Clone, Debug)]
pub(super) struct ScsiPath {
    name: String,
    route: Route,
    lock_names: Vec<String>,
    check: Option<Arc<SameUnit>>,
    roots: Roots,
}

impl ScsiPath {
    /// Describes the path `disk`. It is shown as `name` if it has no block device.
    pub(super) fn new(disk: &ScsiDisk, name: &str, roots: &Roots) -> Self {
        Self::to_unit(disk, disk, name, roots)
    }

    /// Describes a path that must lead to the same unit as the path `unit`.
    pub(super) fn to_unit(disk: &ScsiDisk, unit: &ScsiDisk, name: &str, roots: &Roots) -> Self {
        let block = disk.block.as_ref();
        let name = block.map_or_else(|| name.to_owned(), |block| roots.node(block));
        Self {
            check: scsi_check(&name, unit, std::slice::from_ref(disk)),
            name,
            route: Route::of(disk, roots),
            lock_names: identity::lock_names_of_scsi(disk),
            roots: roots.clone(),
        }
    }

    /// Opens a disk's only path. Its commands wait while it is blocked.
    pub(super) fn open_alone(self, options: &Options<'_>) -> Result<Path, OpenError> {
        let (name, named) = (self.name.clone(), self.identifiers());
        let check = self.check.clone();
        let open = move || Ok(SameUnit::guard(self.check.as_ref(), self.open_node()?));
        let path = path_from_device(&name, AccessMethod::SgIo, named, options, open)?;
        Ok(SameUnit::observe(check, path))
    }

    /// Builds a path of a map. Its handles are opened by their first commands.
    fn into_map_path(self, options: &Options<'_>) -> Result<Path, OpenError> {
        let (name, named) = (self.name.clone(), self.identifiers());
        let check = self.check.clone();
        let open = move || Ok(self.lazy_device());
        let path = path_from_lazy_device(&name, AccessMethod::SgIo, named, options, open)?;
        Ok(SameUnit::observe(check, path))
    }

    /// Returns a handle that opens on first use, and fails at once while the path is blocked.
    pub(super) fn lazy_device(&self) -> Box<dyn Device> {
        SameUnit::guard(self.check.as_ref(), MapPathDevice::new(self.clone()))
    }

    pub(super) fn query(&self) -> Option<Query> {
        let path = self.clone();
        Some(Query {
            check: self.check.clone()?,
            read_names: Arc::new(move |bound| {
                read_names(&mut MapPathDevice::new(path.clone()), bound)
            }),
        })
    }

    fn identifiers(&self) -> (Option<NexusId>, Vec<String>) {
        (self.route.nexus.clone(), self.lock_names.clone())
    }

    /// Opens the device node that the route has now.
    fn open_node(&self) -> Result<SgIo, OpenError> {
        let disk = disk_at(self.route.device.clone());
        let (file, node) = open_first_available(&self.name, &command_nodes(&disk, &self.roots))?;
        // Check after opening, when the node's name can no longer pass to another device.
        let found = Route::of(&disk, &self.roots);
        if let Some(wwid) = &self.route.wwid {
            ensure_same_disk(&node, wwid, identity::of_scsi(&disk, &self.roots))?;
        }
        if found.nexus != self.route.nexus || disk_at(found.device) != disk {
            return Err(OpenError::CannotOpen {
                name: node,
                why: "the device node now belongs to a different path".to_owned(),
            });
        }
        Ok(SgIo::new(file, node))
    }

    /// Returns the kernel's state of the device, if that state keeps commands from being sent.
    fn stopped_state(&self) -> Option<String> {
        sysfs::read_text(&self.route.device.join("state")).filter(|state| state != "running")
    }

    fn instance(&self) -> Instance {
        let device = &self.route.device;
        Instance {
            inode: device.metadata().ok().map(|dir| dir.ino()),
            wwid: sysfs::read_text(&device.join("wwid")),
        }
    }
}

/// The attributes that change when the kernel creates a device again, or finds another unit there.
#[derive(PartialEq, Eq)]
struct Instance {
    inode: Option<u64>,
    wwid: Option<String>,
}

/// A handle on a path of a map. It reopens the path if that is removed and returns.
struct MapPathDevice {
    path: ScsiPath,
    opened: Option<(Instance, SgIo)>,
}

impl MapPathDevice {
    const fn new(path: ScsiPath) -> Self {
        Self { path, opened: None }
    }

    /// Returns the open device with the rest of the timeout.
    #[expect(clippy::disallowed_methods, reason = "opening takes real time")]
    fn ready(&mut self, bound: Duration) -> Result<(&mut SgIo, Duration), DeviceError> {
        let no_path = |why| DeviceError::NotSent(Unsent::NoPath(why));
        let began = Instant::now();
        if let Some(state) = self.path.stopped_state() {
            return Err(no_path(format!(
                "{}: the device is {state}",
                self.path.name
            )));
        }
        let instance = self.path.instance();
        let device = match self.opened.take() {
            Some((opened, device)) if opened == instance => device,
            Some(_) | None => self
                .path
                .open_node()
                .map_err(|why| no_path(why.to_string()))?,
        };
        let (_, device) = self.opened.insert((instance, device));
        // Send nothing once the caller has stopped waiting.
        let left = bound.checked_sub(began.elapsed());
        Ok((device, left.ok_or(DeviceError::NotSent(Unsent::Busy))?))
    }
}

impl Device for MapPathDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let (device, left) = self.ready(bound)?;
        device.execute(cdb, data, left)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let (device, left) = self.ready(bound)?;
        device.reset(scope, escalate, left)
    }
}

/// Opens the paths of a map in parallel, and adds a remark for each that fails. An arbiter keeps
/// the failed paths, after the others. Fails if all paths do.
#[expect(clippy::disallowed_methods, reason = "opening takes real time")]
pub(super) fn open_all(
    paths: Vec<ScsiPath>,
    options: &Options<'_>,
    remarks: &mut Remarks,
) -> Result<Vec<Path>, OpenError> {
    let (wait, began) = (Wait::of(options.purpose), Instant::now());
    let attempts = paths.iter().map(|path| {
        let tried = path.clone();
        // Opening a stopped device can block. Its commands report its state instead.
        Attempt::start(&path.name, move |_| match tried.stopped_state() {
            Some(_) => Ok(false),
            None => tried.open_node().map(|_| true),
        })
    });
    let results = gather(attempts.collect(), options.bound, wait, |is_open| *is_open);
    let (mut kept, mut stopped, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for (path, result) in paths.into_iter().zip(results) {
        match result {
            Progress::Done(Ok(true)) => kept.push(path),
            Progress::Done(Ok(false)) => stopped.push(path),
            Progress::Done(Err(error)) => failed.push((error, path)),
            Progress::Running(_) => failed.push((timeout_error(&path.name, began.elapsed()), path)),
        }
    }
    if kept.is_empty()
        && let Some((last, _)) = failed.pop()
    {
        return Err(last);
    }
    kept.append(&mut stopped);
    for (error, path) in failed {
        // Retrying cannot fix a missing privilege, and needs the WWID to recognise the disk.
        let may_open =
            !matches!(error, OpenError::NotPermitted { .. }) && path.route.wwid.is_some();
        if wait == Wait::OnePath && may_open {
            kept.push(path);
            remarks.retry_path(&error);
        } else {
            remarks.omit_path(&error);
        }
    }
    kept.into_iter()
        .map(|path| path.into_map_path(options))
        .collect()
}

/// Finds the paths that join a multipath map after it was opened.
#[derive(Debug)]
pub struct NewPaths {
    map: FollowedBlock,
    wwid: String,
    /// The routes that have a [`Path`]. That path works again if its route returns.
    known: Vec<Route>,
    roots: Roots,
}

impl NewPaths {
    /// Starts to watch a disk that has just been opened. Returns `None` unless it is a multipath
    /// map with a WWID whose paths use SG_IO.
    #[must_use]
    pub fn watch(disk: &Disk) -> Option<Self> {
        let roots = Roots::default();
        disk.paths
            .first()
            .filter(|path| path.way == AccessMethod::SgIo)?;
        let ResolvedDevice::Multipath { map, .. } = resolve(&disk.name, &roots).ok()? else {
            return None;
        };
        Some(Self::of_map(
            map,
            disk.identity.wwid.clone()?,
            &disk.paths,
            roots,
        ))
    }

    pub(super) fn of_map(map: String, wwid: String, opened: &[Path], roots: Roots) -> Self {
        let map = FollowedBlock::new(&map, &roots);
        let known = paths_of_map(&map, &roots)
            .filter(|path| opened.iter().any(|one| one.lock_names == path.lock_names))
            .map(|path| path.route)
            .collect();
        Self {
            map,
            wwid,
            known,
            roots,
        }
    }

    /// Returns each new path once. Reads only sysfs, and never waits for a device.
    ///
    /// A path that returns under another SCSI address counts as new, although the target may see
    /// the same nexus. Its earlier [`Path`] sends nothing while the earlier address is absent.
    pub fn poll(&mut self, options: &Options<'_>) -> Vec<Path> {
        let mut new = Vec::new();
        for path in paths_of_map(&self.map, &self.roots) {
            let route = path.route.clone();
            let is_it = |one: &Route| one.device == route.device && one.nexus == route.nexus;
            let is_known = |one: &Route| is_it(one) && one.leads_to(&self.wwid);
            if route.leads_to(&self.wwid)
                && !self.known.iter().any(is_known)
                && let Ok(path) = path.into_map_path(options)
            {
                self.known.push(route);
                new.push(path);
            }
        }
        new
    }
}

fn paths_of_map(map: &FollowedBlock, roots: &Roots) -> impl Iterator<Item = ScsiPath> {
    map.slaves()
        .into_iter()
        .filter_map(|block| Some(ScsiPath::new(&disk_of_block(&block, roots)?, &block, roots)))
}

/// Returns the size in bytes up to which the host adapter of a SCSI path takes any buffer. The
/// kernel splits ordinary I/O to fit, but refuses a passthrough command.
#[must_use]
pub fn adapter_transfer_bytes(path: &Path) -> Option<usize> {
    let roots = Roots::default();
    let ResolvedDevice::Scsi(disk) = resolve(&path.name, &roots).ok()? else {
        return None;
    };
    transfer_bytes(&disk, &roots)
}

pub(super) fn transfer_bytes(disk: &ScsiDisk, roots: &Roots) -> Option<usize> {
    let queue = roots.block(disk.block.as_ref()?).join("queue");
    let number = |name| sysfs::read_number::<usize>(&queue.join(name));
    // A buffer that does not begin at a page boundary needs one more segment.
    let pages = number("max_segments")?.saturating_sub(1);
    let by_size = number("max_hw_sectors_kb")?.saturating_mul(1024);
    Some(by_size.min(pages.saturating_mul(PAGE_BYTES)))
}
