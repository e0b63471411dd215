//! Finds the block nodes and controllers that lead to a namespace now, from sysfs alone.
//!
//! | the disk is | block nodes | a node's `device` is |
//! |---|---|---|
//! | a namespace of one controller | itself | the controller |
//! | a namespace under native multipath | itself | the subsystem, which lists the controllers |
//! | a multipath map | its slaves | as above |

use super::quiesce::Link;
use crate::linux::map::FollowedBlock;
use crate::linux::sysfs::{self, Roots};
use std::path::Path;
use std::time::Duration;

/// Maximum size of one command in bytes. The kernel can always copy this much into one request.
const TRANSFER_BYTES_MAX: usize = 512 << 10;
/// The smallest page size, and so the least that a whole segment of a buffer holds.
pub(super) const PAGE_BYTES: usize = 4096;

/// A namespace's place in sysfs.
pub(super) struct Topology {
    pub(super) roots: Roots,
    /// The kernel's name of the namespace or map.
    pub(super) block: String,
    pub(super) followed: FollowedBlock,
    /// The WWID at the time of opening. A node with another one is ignored.
    pub(super) wwid: Option<String>,
}

/// A block node of the namespace.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) controllers: Vec<Controller>,
}

/// A controller to which the namespace is attached.
pub(super) struct Controller {
    pub(super) name: String,
    /// Whether it is connected, and its ANA state permits I/O.
    pub(super) is_usable: bool,
    /// Whether it has no other namespace. Only then does its own node accept I/O commands.
    pub(super) is_dedicated: bool,
    pub(super) link: Link,
    pub(super) host_id: Option<String>,
}

/// The kernel's view of the namespace's blocks.
pub(super) struct Limits {
    pub(super) block_bytes: Option<u32>,
    /// The most that every node accepts in one command. This includes MDTS.
    pub(super) transfer_bytes: usize,
}

impl Node {
    pub(super) fn is_usable(&self) -> bool {
        self.controllers.iter().any(|one| one.is_usable)
    }
}

impl Topology {
    pub(super) fn nodes(&self) -> Vec<Node> {
        let mut names = self.followed.slaves();
        if names.is_empty() {
            names.push(self.block.clone());
        }
        let node = |name: String| {
            let dir = self.roots.block(&name);
            (sysfs::read_text(&dir.join("wwid")) == self.wwid).then(|| Node {
                controllers: controllers_of(&dir),
                name,
            })
        };
        names.into_iter().filter_map(node).collect()
    }

    pub(super) fn controllers(&self) -> Vec<Controller> {
        let nodes = self.nodes().into_iter();
        nodes.flat_map(|node| node.controllers).collect()
    }

    /// Reads the limits of the topmost device, which the kernel derives from those of its paths.
    pub(super) fn limits(&self) -> Limits {
        let number = |name| self.queue::<usize>(name).unwrap_or(0);
        let by_size = number("max_hw_sectors_kb").saturating_mul(1024);
        let pages = number("max_segments");
        let bytes = by_size.min(pages.saturating_mul(PAGE_BYTES));
        Limits {
            block_bytes: self.queue("logical_block_size"),
            transfer_bytes: bytes.clamp(PAGE_BYTES, TRANSFER_BYTES_MAX),
        }
    }

    fn queue<T: std::str::FromStr>(&self, attribute: &str) -> Option<T> {
        sysfs::read_number(&self.followed.dir()?.join("queue").join(attribute))
    }

    pub(super) fn is_zoned(&self) -> bool {
        let model = self.queue::<String>("zoned");
        model.is_some_and(|model| model != "none")
    }
}

/// Returns the host ID that all controllers of the block node in this directory share.
pub(in crate::linux) fn host_id_of(node: &Path) -> Option<String> {
    let mut ids = controllers_of(node).into_iter().map(|one| one.host_id);
    let first = ids.next()?;
    first.filter(|first| ids.all(|id| id.as_ref() == Some(first)))
}

fn controllers_of(node: &Path) -> Vec<Controller> {
    let device = node.join("device");
    if device.join("transport").exists() {
        let name = sysfs::link_name(&device).unwrap_or_default();
        return vec![controller(name, &device, node, false)];
    }
    let id = sysfs::read_text(&node.join("nsid"));
    let attached = |name: String| {
        let dir = device.join(&name);
        let namespaces = nvme_entries(&dir);
        let mut paths = namespaces.iter().map(|path| dir.join(path));
        let path = paths.find(|path| sysfs::read_text(&path.join("nsid")) == id)?;
        Some(controller(name, &dir, &path, namespaces.len() == 1))
    };
    let entries = nvme_entries(&device).into_iter();
    entries
        .filter(|name| device.join(name).join("transport").exists())
        .filter_map(attached)
        .collect()
}

fn nvme_entries(dir: &Path) -> Vec<String> {
    let mut names = sysfs::list_dir(dir);
    names.retain(|name| name.starts_with("nvme"));
    names
}

fn controller(name: String, dir: &Path, path: &Path, is_dedicated: bool) -> Controller {
    let text = |attribute| sysfs::read_text(&dir.join(attribute));
    let ana = sysfs::read_text(&path.join("ana_state"));
    let link = if text("transport").as_deref() == Some("pcie") {
        Link::Pcie
    } else {
        let seconds = sysfs::read_number::<u32>(&dir.join("kato")).unwrap_or(0);
        Link::Fabric {
            keep_alive: Duration::from_secs(seconds.into()),
        }
    };
    Controller {
        name,
        is_usable: text("state").as_deref() == Some("live")
            && matches!(ana.as_deref(), None | Some("optimized" | "non-optimized")),
        is_dedicated,
        link,
        host_id: text("hostid"),
    }
}
