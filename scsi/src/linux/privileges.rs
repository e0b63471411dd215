//! What this process may do: its effective capabilities, from procfs.

use super::sysfs::Roots;
use crate::host::places::{CAP_SYS_ADMIN, CAP_SYS_RAWIO, effective_capabilities};

/// The capabilities that disk operations require.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Privileges {
    /// CAP_SYS_RAWIO, needed for PERSISTENT RESERVE (including reads) and RESERVE through SG_IO.
    pub sys_rawio: bool,
    /// CAP_SYS_ADMIN, needed for resets (with CAP_SYS_RAWIO), NVMe passthrough, and `IOC_PR_*` on a
    /// read-only node.
    pub sys_admin: bool,
}

impl Privileges {
    /// Returns this process's capabilities. Assumes none if procfs does not report them.
    #[must_use]
    pub fn of_this_process(roots: &Roots) -> Self {
        let effective = effective_capabilities(&roots.proc);
        Self {
            sys_rawio: effective >> CAP_SYS_RAWIO & 1 == 1,
            sys_admin: effective >> CAP_SYS_ADMIN & 1 == 1,
        }
    }
}
