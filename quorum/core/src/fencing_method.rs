//! The names of the fencing methods, on which both the resource types and the views depend.

use std::fmt;

/// A way to prove that a group's instance on a lost node is gone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FencingMethod {
    /// The node's lease has expired, so the node has frozen the group.
    Lease,
    /// The node has stopped the group's writes, or else its watchdog has reset it.
    Watchdog,
    /// The node's power devices report that it is off.
    Power,
}

impl FencingMethod {
    /// The value of the group setting `proof` that is like `auto`, but accepts the risk of the lease
    /// on a node without a device.
    pub const AUTO_OR_LEASE: &str = "auto-or-lease";
    /// The values of that setting.
    pub const SETTING_VALUES: &[&str] =
        &["auto", Self::AUTO_OR_LEASE, "lease", "watchdog", "power"];

    /// Returns the method's name in the setting `proof`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Watchdog => "watchdog",
            Self::Power => "power",
        }
    }

    /// Looks up a method by name. The automatic choices name none.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Lease, Self::Watchdog, Self::Power].into_iter();
        all.find(|method| method.name() == name)
    }

    /// Returns whether the method also stops the writes of a host that hangs.
    #[must_use]
    pub const fn stops_hung_host(self) -> bool {
        !matches!(self, Self::Lease)
    }
}

impl fmt::Display for FencingMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
