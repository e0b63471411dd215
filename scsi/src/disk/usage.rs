//! How a disk is in use on this host. The safety checks for dangerous operations rely on this
//! information.

use std::fmt;

/// How a block node of the disk is in use.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum UsageKind {
    /// A mounted file system.
    Mounted {
        /// The mount point.
        at: String,
        /// The file system's type: `ext4`, `ntfs`, …
        file_system: String,
    },
    /// The device node contains this host's root file system.
    Root,
    /// The node is used as swap space.
    Swap,
    /// Another block device (dm, md, LVM) is stacked on this device node.
    HeldBy {
        /// The holder's node (`/dev/dm-0`).
        holder: String,
        /// A description of the stacked device (`lvm vg-lv`, `md raid1`, `multipath`).
        what: String,
        /// Whether the stacked device is a logical volume.
        is_lvm: bool,
    },
    /// The node may be mounted or used as swap space, because the kernel's tables are unreadable.
    Unknown {
        /// The table and the error.
        why: String,
    },
}

/// One use of one block node of the disk.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Usage {
    /// The node that is in use (`/dev/sdb1`).
    pub node: String,
    /// The kind of use.
    pub kind: UsageKind,
}

/// Formats this use of the disk as it appears in a refusal message.
impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = &self.node;
        match &self.kind {
            UsageKind::Mounted { at, file_system } => {
                write!(f, "{node} is mounted on {at} ({file_system})")
            }
            UsageKind::Root => write!(f, "{node} carries this host's root file system"),
            UsageKind::Swap => write!(f, "{node} is in use as swap"),
            UsageKind::HeldBy { holder, what, .. } => {
                write!(f, "{node} is held by {holder} ({what})")
            }
            UsageKind::Unknown { why } => write!(f, "{node} may be in use (cannot read {why})"),
        }
    }
}
