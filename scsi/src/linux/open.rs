//! Opens a disk's device nodes without blocking, and selects the backend for reservations.
//!
//! | disk | with CAP_SYS_RAWIO | without |
//! |---|---|---|
//! | one SCSI path | SG_IO on the generic or else block node | `IOC_PR_*` on the block node |
//! | a multipath map | SG_IO on each path separately | `IOC_PR_*` on the map |
//! | a map over NVMe paths | passthrough on each path | `IOC_PR_*` on the map |
//! | an NVMe namespace | passthrough | passthrough, if the kernel permits |
//!
//! For a multipath map over NVMe paths, the choice of backend depends on CAP_SYS_ADMIN instead.
//! This module never uses SG_IO on a map, because the map would send the command down only one
//! path.
//!
//! Without SG_IO on each path, only the first path has a device, which serves the whole disk. If the
//! disk cannot hold a log, that device refuses commands with the reason.
//!
//! If one path of a multipath map fails to open, it is skipped as long as another path opens. An
//! arbiter is long-lived, so it keeps the failed path. Each command then tries again, until the
//! path opens and leads to the same disk.

use super::confirm::{self, Query, scsi_check};
use super::identity;
use super::ioc_pr::{BlockNode, IocPr, MapBlocks, PathBlocks};
use super::nvme::{Namespace, NamespaceNode, Nvme, User};
use super::privileges::Privileges;
use super::resolve::{self, ResolvedDevice, ScsiDisk};
use super::scsi_paths::{ScsiPath, open_all};
use super::sg_io::SgIo;
use super::sysfs::Roots;
use super::users::Inventory;
use crate::device::DeviceError;
use crate::disk::paths::{attach_blocks, open_with_timeout, path_from_verbs};
use crate::disk::same_unit::{SameUnit, Unconfirmed, read_names};
use crate::disk::{AccessMethod, Disk, OpenError, Options, Path, Purpose, Remarks, Usage};
use crate::reservations::{OverDevice, Reservations};
use nix::libc;
use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

/// Opens the disk that this name stands for.
///
/// # Errors
/// [`OpenError`].
pub fn open(name: &str, options: &Options<'_>, roots: &Roots) -> Result<Disk, OpenError> {
    open_on_host(name, options, roots, true)
}

/// Like [`open`], but leaves [`Disk::usages`] empty.
///
/// Finding out how a disk is in use requires a scan of all block devices. This function skips the
/// scan. It is for callers that read many disks, and either get the usage information from
/// [`super::list()`] or do not need it.
///
/// # Errors
/// [`OpenError`].
pub fn open_without_usages(
    name: &str,
    options: &Options<'_>,
    roots: &Roots,
) -> Result<Disk, OpenError> {
    open_on_host(name, options, roots, false)
}

fn open_on_host(
    name: &str,
    options: &Options<'_>,
    roots: &Roots,
    finds_usages: bool,
) -> Result<Disk, OpenError> {
    let privileges = Privileges::of_this_process(roots);
    let host = Host {
        finds_usages,
        name,
        options,
        roots,
        privileges,
        queries: RefCell::default(),
    };
    let mut disk = match resolve::resolve(name, roots)? {
        ResolvedDevice::Scsi(disk) => host.open_scsi(&disk),
        ResolvedDevice::Multipath {
            map,
            paths,
            namespaces,
        } => {
            let names = identity::lock_names_of_map(&map, &paths, &namespaces, roots);
            if paths.is_empty() {
                host.open_nvme_map(&map, &namespaces, names)
            } else {
                host.open_multipath(&map, &paths, names)
            }
        }
        ResolvedDevice::Nvme { block } => host.open_nvme(&block),
    }?;
    confirm::identify(&mut disk, host.queries.take(), options.bound);
    Ok(disk)
}

/// How to read the reservation state if the kernel's `IOC_PR_*` ioctls do not support reading.
enum FallbackReader {
    /// Read through SG_IO, using the first of these device nodes that can be opened.
    Scsi(Vec<(String, Access)>),
    /// Passthrough on this namespace.
    Nvme(String),
    /// No fallback.
    None,
}

/// The context shared by all steps of opening a disk.
struct Host<'a> {
    name: &'a str,
    options: &'a Options<'a>,
    roots: &'a Roots,
    privileges: Privileges,
    finds_usages: bool,
    /// The identity queries of the paths that have been opened.
    queries: RefCell<Vec<Query>>,
}

impl Host<'_> {
    fn usages(&self, find: impl FnOnce(&Inventory<'_>) -> Vec<Usage>) -> Vec<Usage> {
        if self.finds_usages {
            find(&Inventory::read(self.roots))
        } else {
            Vec::new()
        }
    }

    fn open_scsi(&self, disk: &ScsiDisk) -> Result<Disk, OpenError> {
        let mut remarks = Remarks::default();
        let path = if self.uses_ioc_pr(&mut remarks)? {
            let names = identity::lock_names_of_scsi(disk);
            let reader = self.scsi_reader(Some(disk));
            let node = self.block_node(disk)?;
            let query = self.node_query(&node, std::slice::from_ref(disk))?;
            let check = query.as_ref().map(|query| Arc::clone(&query.check));
            let mut path = self.ioc_pr_path(&node, reader, names, None, query)?;
            let blocks = PathBlocks::new(self.open_in_time(&node)?, node, &self.roots.proc);
            let blocks = SameUnit::guard(check.as_ref(), blocks);
            attach_blocks(&mut path, self.options, vec![blocks])?;
            path
        } else {
            self.open_sg_path(disk)?
        };
        Ok(Disk {
            name: self.name.to_owned(),
            identity: identity::of_scsi(disk, self.roots),
            paths: vec![path],
            usages: self.usages(|inventory| inventory.scsi_usages(disk)),
            attached: Vec::new(),
            remarks: remarks.all,
            unopened_paths: remarks.unopened_paths,
        })
    }

    /// Returns whether to use `IOC_PR_*` rather than SG_IO, based on the options or else on
    /// privileges.
    fn uses_ioc_pr(&self, remarks: &mut Remarks) -> Result<bool, OpenError> {
        let by_kernel = match self.options.via {
            None => !self.privileges.sys_rawio,
            Some(AccessMethod::SgIo) => false,
            Some(AccessMethod::IocPr) => true,
            Some(other @ (AccessMethod::Nvme | AccessMethod::Emulated | AccessMethod::Iscsi)) => {
                return Err(self.unsupported_backend_error(other));
            }
        };
        if by_kernel && self.options.via.is_none() {
            remarks.push(
                "without CAP_SYS_RAWIO, only the kernel's persistent reservation ioctls are \
                 available: no SPC-2 reservations, resets, unit attentions or nexus information"
                    .to_owned(),
            );
        }
        if by_kernel {
            remarks.push("the kernel's ioctls always register with APTPL".to_owned());
        }
        Ok(by_kernel)
    }

    fn unsupported_backend_error(&self, way: AccessMethod) -> OpenError {
        OpenError::BadName {
            name: self.name.to_owned(),
            why: format!("the disk cannot be accessed via {}", way.name()),
        }
    }

    /// Opens one path for SG_IO. Prefers the SCSI generic device (`/dev/sgN`), because a thread
    /// that blocks on it can be killed.
    fn open_sg_path(&self, disk: &ScsiDisk) -> Result<Path, OpenError> {
        let path = ScsiPath::new(disk, self.name, self.roots);
        self.queries.borrow_mut().extend(path.query());
        path.open_alone(self.options)
    }

    /// Returns the identity query through a block node, on which INQUIRY needs no privilege.
    fn node_query(&self, node: &str, paths: &[ScsiDisk]) -> Result<Option<Query>, OpenError> {
        let Some(check) = paths.first().and_then(|unit| scsi_check(node, unit, paths)) else {
            return Ok(None);
        };
        let (file, node) = (self.open_in_time(node)?, node.to_owned());
        let read_names = Arc::new(move |bound| {
            let failed =
                |why| Unconfirmed::Failed(DeviceError::Transport(format!("{node}: {why}")));
            let file = file.try_clone().map_err(failed)?;
            read_names(&mut SgIo::new(file, node.clone()), bound)
        });
        Ok(Some(Query { check, read_names }))
    }

    fn block_node(&self, disk: &ScsiDisk) -> Result<String, OpenError> {
        let block = disk.block.as_ref().ok_or_else(|| OpenError::NotADisk {
            name: self.name.to_owned(),
            what: "a SCSI device without a block node (no disk driver is bound)".to_owned(),
            instead: Vec::new(),
        })?;
        Ok(self.roots.node(block))
    }

    /// Returns a reader that gets this path's reservation state through SG_IO, if the process has
    /// the required privilege.
    fn scsi_reader(&self, path: Option<&ScsiDisk>) -> FallbackReader {
        match path {
            Some(path) if self.privileges.sys_rawio => {
                FallbackReader::Scsi(command_nodes(path, self.roots))
            }
            Some(_) | None => FallbackReader::None,
        }
    }

    /// Opens a block node for `IOC_PR_*`, with `reader` as the fallback for reading the state.
    fn ioc_pr_path(
        &self,
        node: &str,
        reader: FallbackReader,
        lock_names: Vec<String>,
        namespace: Option<&Arc<Namespace>>,
        query: Option<Query>,
    ) -> Result<Path, OpenError> {
        let has_sys_admin = self.privileges.sys_admin;
        let path = node.to_owned();
        let verbs = open_with_timeout(node, self.options, move || {
            let file = open_node(&path)?;
            let reader = match reader {
                FallbackReader::Scsi(nodes) => {
                    let (file, node) = open_first_available(&path, &nodes)?;
                    let device = OverDevice::new(SgIo::new(file, node));
                    Some(Box::new(device) as Box<dyn Reservations>)
                }
                FallbackReader::Nvme(namespace) => {
                    let file = NamespaceNode::new(open_node(&namespace)?);
                    Some(Box::new(Nvme::new(file, namespace)) as Box<dyn Reservations>)
                }
                FallbackReader::None => None,
            };
            let node = BlockNode::new(file, path.clone(), has_sys_admin);
            Ok(Box::new(IocPr::new(node, path, reader)) as Box<dyn Reservations>)
        })?;
        let verbs = match namespace {
            Some(namespace) => namespace.guard(verbs),
            None => verbs,
        };
        let verbs = match query.clone() {
            Some(query) => query.guard(verbs),
            None => verbs,
        };
        let named = (None, lock_names);
        let path = path_from_verbs(node, AccessMethod::IocPr, named, self.options, vec![verbs])?;
        Ok(self.with_query(path, query))
    }

    fn with_query(&self, path: Path, query: Option<Query>) -> Path {
        self.queries.borrow_mut().extend(query.clone());
        SameUnit::observe(query.map(|query| query.check), path)
    }

    fn open_in_time(&self, node: &str) -> Result<File, OpenError> {
        let opened = node.to_owned();
        open_with_timeout(node, self.options, move || open_node(&opened))
    }

    /// Opens each path of a multipath map separately, if the process has permission. The caller can
    /// then register and monitor each path.
    fn open_multipath(
        &self,
        map: &str,
        paths: &[ScsiDisk],
        lock_names: Vec<String>,
    ) -> Result<Disk, OpenError> {
        let mut remarks = Remarks::default();
        if self.uses_ioc_pr(&mut remarks)? {
            return self.open_map(map, paths, &[], lock_names);
        }
        // The first path gives the map its identity.
        let describe = |path| ScsiPath::to_unit(path, &paths[0], self.name, self.roots);
        let described = Vec::from_iter(paths.iter().map(describe));
        self.queries
            .borrow_mut()
            .extend(described.iter().filter_map(ScsiPath::query));
        let opened = open_all(described, self.options, &mut remarks)?;
        Ok(self.disk_for_map(map, (paths, &[]), opened, remarks))
    }

    /// Opens each path of an NVMe multipath map separately. A command on any path acts for the
    /// whole host. Using `IOC_PR_*` on the map would unregister once per path, but a host can
    /// unregister only once.
    fn open_nvme_map(
        &self,
        map: &str,
        namespaces: &[String],
        lock_names: Vec<String>,
    ) -> Result<Disk, OpenError> {
        let path_by_path = match self.options.via {
            None => self.privileges.sys_admin,
            Some(AccessMethod::Nvme) => true,
            Some(
                AccessMethod::SgIo
                | AccessMethod::IocPr
                | AccessMethod::Emulated
                | AccessMethod::Iscsi,
            ) => false,
        };
        // A map may have lost all its paths.
        if !path_by_path || namespaces.is_empty() {
            return self.open_map(map, &[], namespaces, lock_names);
        }
        let mut remarks = Remarks::default();
        let namespace = self.namespace(map, &namespaces[0]);
        let now = |block: &String| self.open_nvme_path(&namespace, block);
        let later = |block: &String| Some(self.nvme_path(&namespace, block));
        let mut opened = self.open_paths(namespaces, now, later, &mut remarks)?;
        attach_blocks(&mut opened[0], self.options, namespace.blocks())?;
        Ok(self.disk_for_map(map, (&[], namespaces), opened, remarks))
    }

    /// Describes the namespace or map `block`, which has the identity of the namespace `path`.
    fn namespace(&self, block: &str, path: &str) -> Arc<Namespace> {
        let user = User {
            arbitrates: self.options.purpose == Purpose::Arbitrate,
            has_sys_admin: self.privileges.sys_admin,
        };
        let wwid = identity::of_nvme(path, self.roots).wwid;
        Arc::new(Namespace::new(block, wwid, self.roots, user))
    }

    /// Creates a passthrough path, and fails unless its node can be opened now.
    fn open_nvme_path(&self, namespace: &Arc<Namespace>, block: &str) -> Result<Path, OpenError> {
        self.open_in_time(&self.roots.node(block))?;
        self.nvme_path(namespace, block)
    }

    /// Creates a passthrough path, which opens its node when a command needs it.
    fn nvme_path(&self, namespace: &Arc<Namespace>, block: &str) -> Result<Path, OpenError> {
        let verbs = namespace.verbs(block);
        let named = (
            identity::nexus_of_nvme(block, self.roots),
            identity::lock_names_of_nvme(block, self.roots),
        );
        let node = self.roots.node(block);
        let path = path_from_verbs(&node, AccessMethod::Nvme, named, self.options, verbs)?;
        Ok(self.with_query(path, namespace.query(block)))
    }

    /// Opens the multipath map as a single device. The kernel sends registrations down every path,
    /// and other commands down one working path.
    fn open_map(
        &self,
        map: &str,
        paths: &[ScsiDisk],
        namespaces: &[String],
        lock_names: Vec<String>,
    ) -> Result<Disk, OpenError> {
        let node = self.roots.node(map);
        let mut remarks = Remarks::default();
        match self.options.via {
            None | Some(AccessMethod::IocPr) => {}
            Some(
                other @ (AccessMethod::SgIo
                | AccessMethod::Nvme
                | AccessMethod::Emulated
                | AccessMethod::Iscsi),
            ) => {
                return Err(self.unsupported_backend_error(other));
            }
        }
        remarks.push(
            "using the kernel's ioctls on the multipath map, which register on every path, always with APTPL"
                .to_owned(),
        );
        let reader = match namespaces.first() {
            Some(namespace) => FallbackReader::Nvme(self.roots.node(namespace)),
            None => self.scsi_reader(paths.first()),
        };
        let namespace = namespaces.first().map(|path| self.namespace(map, path));
        let query = match &namespace {
            Some(namespace) => namespace.query(map),
            None => self.node_query(&node, paths)?,
        };
        let mut path = self.ioc_pr_path(&node, reader, lock_names, namespace.as_ref(), query)?;
        let blocks = match namespace {
            Some(namespace) => namespace.blocks(),
            None => vec![Box::new(MapBlocks {
                name: self.name.to_owned(),
                has_paths: !paths.is_empty(),
            }) as _],
        };
        attach_blocks(&mut path, self.options, blocks)?;
        Ok(self.disk_for_map(map, (paths, namespaces), vec![path], remarks))
    }

    /// Opens the paths of a multipath map, and adds a remark for each path that fails. Fails if no
    /// path can be opened. For an arbiter, the result also includes the failed paths that can be
    /// retried later.
    fn open_paths<P>(
        &self,
        paths: &[P],
        now: impl Fn(&P) -> Result<Path, OpenError>,
        later: impl Fn(&P) -> Option<Result<Path, OpenError>>,
        remarks: &mut Remarks,
    ) -> Result<Vec<Path>, OpenError> {
        let mut opened = Vec::new();
        let mut failed = Vec::new();
        for path in paths {
            match now(path) {
                Ok(path) => opened.push(path),
                Err(error) => failed.push((path, error)),
            }
        }
        if opened.is_empty()
            && let Some((_, last)) = failed.pop()
        {
            return Err(last);
        }
        for (path, error) in failed {
            // Retrying cannot fix a missing privilege.
            let may_open = !matches!(error, OpenError::NotPermitted { .. });
            let again = self.options.purpose == Purpose::Arbitrate && may_open;
            if let Some(path) = again.then(|| later(path)).flatten() {
                opened.push(path?);
                remarks.retry_path(&error);
            } else {
                remarks.omit_path(&error);
            }
        }
        Ok(opened)
    }

    fn disk_for_map(
        &self,
        map: &str,
        (paths, namespaces): (&[ScsiDisk], &[String]),
        opened: Vec<Path>,
        remarks: Remarks,
    ) -> Disk {
        Disk {
            name: self.name.to_owned(),
            identity: identity::of_map(map, paths, namespaces, self.roots),
            paths: opened,
            usages: self.usages(|inventory| inventory.multipath_usages(map, paths, namespaces)),
            attached: Vec::new(),
            remarks: remarks.all,
            unopened_paths: remarks.unopened_paths,
        }
    }

    fn open_nvme(&self, block: &str) -> Result<Disk, OpenError> {
        let node = self.roots.node(block);
        let lock_names = identity::lock_names_of_nvme(block, self.roots);
        let namespace = self.namespace(block, block);
        let mut path = match self.options.via {
            None | Some(AccessMethod::Nvme) => self.open_nvme_path(&namespace, block)?,
            Some(AccessMethod::IocPr) => {
                let reader = FallbackReader::Nvme(node.clone());
                let query = namespace.query(block);
                self.ioc_pr_path(&node, reader, lock_names, Some(&namespace), query)?
            }
            Some(other @ (AccessMethod::SgIo | AccessMethod::Emulated | AccessMethod::Iscsi)) => {
                return Err(self.unsupported_backend_error(other));
            }
        };
        attach_blocks(&mut path, self.options, namespace.blocks())?;
        Ok(Disk {
            name: self.name.to_owned(),
            identity: identity::of_nvme(block, self.roots),
            paths: vec![path],
            usages: self.usages(|inventory| inventory.nvme_usages(block)),
            attached: Vec::new(),
            remarks: Vec::new(),
            unopened_paths: Vec::new(),
        })
    }
}

/// Returns the disk's device nodes that accept SCSI commands, in order of preference.
pub(super) fn command_nodes(disk: &ScsiDisk, roots: &Roots) -> Vec<(String, Access)> {
    let generic = disk.generic.iter().map(|node| (node, Access::Write));
    let block = disk.block.iter().map(|node| (node, Access::Read));
    generic
        .chain(block)
        .map(|(node, access)| (roots.node(node), access))
        .collect()
}

/// Fails if the device node now belongs to a different disk.
pub(super) fn ensure_same_disk(
    node: &str,
    wanted: &str,
    found: crate::disk::Identity,
) -> Result<(), OpenError> {
    if crate::disk::has_name(&found, wanted) {
        return Ok(());
    }
    let found = found
        .wwid
        .unwrap_or_else(|| "one without a WWID".to_owned());
    Err(OpenError::CannotOpen {
        name: node.to_owned(),
        why: format!("the device node now refers to a different disk, {found}"),
    })
}

/// How a node is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    /// Read-only, because closing a writable block node makes udev probe the disk.
    Read,
    /// Read-write. A SCSI generic device receives commands through `write`, and closing the device
    /// has no side effects.
    Write,
}

/// Returns the first device node that opens. If none opens, returns the last error.
pub(super) fn open_first_available(
    name: &str,
    nodes: &[(String, Access)],
) -> Result<(File, String), OpenError> {
    let mut last = OpenError::NoSuchObject {
        name: name.to_owned(),
    };
    for (node, access) in nodes {
        match open_with_access(node, *access) {
            Ok(file) => return Ok((file, node.clone())),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn open_node(node: &str) -> Result<File, OpenError> {
    open_with_access(node, Access::Read)
}

/// Opens a device node in non-blocking mode, to avoid waiting for the kernel's error recovery to
/// finish.
fn open_with_access(node: &str, access: Access) -> Result<File, OpenError> {
    File::options()
        .read(true)
        .write(access == Access::Write)
        .custom_flags(libc::O_NONBLOCK)
        .open(node)
        .map_err(|error| open_error(node, &error))
}

fn open_error(node: &str, error: &io::Error) -> OpenError {
    match error.raw_os_error() {
        Some(libc::EACCES | libc::EPERM) => OpenError::NotPermitted {
            name: node.to_owned(),
            privilege: format!("access to {node} (as root, or through the device's group)"),
        },
        Some(libc::ENOENT | libc::ENXIO | libc::ENODEV) => OpenError::NoSuchObject {
            name: node.to_owned(),
        },
        Some(_) | None => OpenError::CannotOpen {
            name: node.to_owned(),
            why: error.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::resolve::disk_at;
    use crate::reservation::{Answer, Unsent, Verb};
    use std::fs;

    use std::time::Duration;
    use test_support::Scratch;

    /// A fake host with a multipath map over `sda` and `sdb`. Only `sda` has a device node. That
    /// node is a regular file, so every command on it fails.
    struct Tree(Scratch);

    impl Tree {
        fn new() -> Self {
            let root = Scratch::vacant();
            let tree = Self(root);
            for (address, name) in [("1:0:0:0", "sda"), ("1:0:1:0", "sdb")] {
                fs::create_dir_all(tree.0.join(address).join("block").join(name)).unwrap();
                tree.set_wwid(address, "naa.6001405aa");
            }
            fs::create_dir_all(tree.0.join("dev")).unwrap();
            tree.node("sda");
            tree
        }

        fn set_wwid(&self, address: &str, wwid: &str) {
            fs::write(self.0.join(address).join("wwid"), wwid).unwrap();
        }

        fn node(&self, name: &str) {
            fs::write(self.0.join("dev").join(name), "").unwrap();
        }

        fn open(&self, purpose: Purpose) -> Disk {
            let roots = Roots {
                sys: self.0.join("sys"),
                proc: self.0.join("proc"),
                dev: self.0.join("dev"),
            };
            let options = Options {
                purpose,
                via: Some(AccessMethod::SgIo),
                ..Options::default()
            };
            let host = Host {
                finds_usages: true,
                name: "/dev/mapper/q",
                options: &options,
                roots: &roots,
                privileges: Privileges::of_this_process(&roots),
                queries: RefCell::default(),
            };
            // The path without a device node is listed first here, but must come last in the opened
            // disk.
            let paths = ["1:0:1:0", "1:0:0:0"].map(|address| disk_at(self.0.join(address)));
            host.open_multipath("dm-0", &paths, Vec::new()).unwrap()
        }
    }

    fn path_error(path: &mut Path) -> String {
        let bound = Duration::from_secs(5);
        let exchange = path.reservations.perform(&Verb::TestUnitReady, bound);
        let Answer::NotSent(Unsent::NoPath(why)) = exchange.answer else {
            panic!("{:?}", exchange.answer);
        };
        why
    }

    #[test]
    fn arbiter_opens_a_late_path_only_to_the_same_disk() {
        let tree = Tree::new();
        let mut disk = tree.open(Purpose::Arbitrate);
        let names: Vec<&str> = disk.paths.iter().map(|path| path.name.as_str()).collect();
        assert!(names[0].ends_with("/sda") && names[1].ends_with("/sdb"));
        assert_eq!(disk.remarks.len(), 1);
        assert!(disk.remarks[0].starts_with("a path will be retried later: "));
        let missing = path_error(&mut disk.paths[1]);
        assert!(missing.contains("/sdb"), "{missing}");

        tree.node("sdb");
        tree.set_wwid("1:0:1:0", "naa.6001405bb");
        let other = path_error(&mut disk.paths[1]);
        assert!(other.contains("a different disk, naa.6001405bb"), "{other}");

        tree.set_wwid("1:0:1:0", "naa.6001405aa");
        // Both paths now fail in the same way, since both nodes are regular files.
        let (first, second) = (
            path_error(&mut disk.paths[0]),
            path_error(&mut disk.paths[1]),
        );
        assert_eq!(first.replace("/sda", "/sdb"), second);
    }

    #[test]
    fn one_shot_command_skips_a_path_without_a_node() {
        let disk = Tree::new().open(Purpose::Verb);
        assert_eq!(disk.paths.len(), 1);
        assert!(disk.remarks[0].starts_with("a path was left out: "));
    }
}
