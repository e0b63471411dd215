//! Opens SCSI paths for SG_IO, and follows the paths of a multipath map as they come and go.
//!
//! Invariants:
//! * The kernel reuses the names of device nodes, so a path is identified by its [`Route`]. Every
//!   handle is opened through the route, however late.
//! * A path of a map sends nothing while the kernel has it blocked or offline.

use super::identity;
use super::open::{command_nodes, ensure_same_disk, open_first_available};
use super::resolve::{ResolvedDevice, ScsiDisk, disk_at, disk_of_block, resolve};
use super::sg_io::SgIo;
use super::sysfs::{self, Roots};
use crate::compat::texts::UNOPENED_PATH;
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::disk::attempt::{Attempt, Progress, gather, timeout_error};
use crate::disk::paths::{path_from_device, path_from_lazy_device};
use crate::disk::{AccessMethod, Disk, OpenError, Options, Path, Wait};
use crate::reservation::{NexusId, ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The attributes that identify a path.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Route {
    /// The sysfs directory, which names the adapter, the session or remote port, and the LUN.
    device: PathBuf,
    wwid: Option<String>,
    nexus: Option<NexusId>,
}

impl Route {
    fn of(disk: &ScsiDisk, roots: &Roots) -> Self {
        Self {
            device: disk.device.clone(),
            wwid: identity::of_scsi(disk, roots).wwid,
            nexus: identity::nexus_of_scsi(disk),
        }
    }
}

/// A path that can be opened.
#[derive(Clone, Debug)]
pub(super) struct ScsiPath {
    name: String,
    route: Route,
    lock_names: Vec<String>,
    roots: Roots,
}

impl ScsiPath {
    /// Describes the path `disk`. It is shown as `name` if it has no block device.
    pub(super) fn new(disk: &ScsiDisk, name: &str, roots: &Roots) -> Self {
        let block = disk.block.as_ref();
        Self {
            name: block.map_or_else(|| name.to_owned(), |block| roots.node(block)),
            route: Route::of(disk, roots),
            lock_names: identity::lock_names_of_scsi(disk),
            roots: roots.clone(),
        }
    }

    /// Opens a disk's only path. Its commands wait while it is blocked.
    pub(super) fn open_alone(self, options: &Options<'_>) -> Result<Path, OpenError> {
        let (name, named) = (self.name.clone(), self.identifiers());
        path_from_device(&name, AccessMethod::SgIo, named, options, move || {
            Ok(Box::new(self.open_node()?) as Box<dyn Device>)
        })
    }

    /// Builds a path of a map. Its handles are opened by their first commands.
    fn into_map_path(self, options: &Options<'_>) -> Result<Path, OpenError> {
        let (name, named) = (self.name.clone(), self.identifiers());
        path_from_lazy_device(&name, AccessMethod::SgIo, named, options, move || {
            Ok(Box::new(MapPathDevice::new(self.clone())) as Box<dyn Device>)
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
            ensure_same_disk(&node, wwid, found.wwid)?;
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
pub(super) struct MapPathDevice {
    path: ScsiPath,
    opened: Option<(Instance, SgIo)>,
}

impl MapPathDevice {
    pub(super) const fn new(path: ScsiPath) -> Self {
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
    remarks: &mut Vec<String>,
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
        if wait == Wait::ForOnePath && may_open {
            kept.push(path);
            remarks.push(format!("a path will be retried later: {error}"));
        } else {
            remarks.push(format!("{UNOPENED_PATH}: {error}"));
        }
    }
    kept.into_iter()
        .map(|path| path.into_map_path(options))
        .collect()
}

/// Finds the paths that join a multipath map after it was opened.
#[derive(Debug)]
pub struct NewPaths {
    map: String,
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
            if route.wwid.as_ref() == Some(&self.wwid)
                && !self.known.contains(&route)
                && let Ok(path) = path.into_map_path(options)
            {
                self.known.push(route);
                new.push(path);
            }
        }
        new
    }
}

fn paths_of_map(map: &str, roots: &Roots) -> impl Iterator<Item = ScsiPath> {
    sysfs::list_dir(&roots.block(map).join("slaves"))
        .into_iter()
        .filter_map(|block| Some(ScsiPath::new(&disk_of_block(&block, roots)?, &block, roots)))
}
