//! Detects commands that hand their work to a daemon, as `docker run` and `systemctl start` do.
//! That work is no descendant of the command, so it would continue when the command is stopped.

mod search;
mod shell;
mod tools;

pub use search::Search;

use std::fmt;

/// Work that is delegated to a daemon or subsystem, where nothing could stop it in time.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Delegation {
    /// The daemon or subsystem that does the work.
    pub by: String,
    /// The alternative in a cluster.
    pub instead: String,
}

impl Delegation {
    /// Names the daemon and the alternative.
    #[must_use]
    pub fn new(by: &str, instead: &str) -> Self {
        Self {
            by: by.to_owned(),
            instead: instead.to_owned(),
        }
    }

    /// Returns the reason for rejecting a new resource.
    #[must_use]
    pub fn why(&self) -> String {
        format!(
            "{} would run the workload and keep it running after the node loses its lease",
            self.by
        )
    }
}

impl fmt::Display for Delegation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { by, instead } = self;
        write!(
            f,
            "{by} runs the workload and keeps it running after the node loses its lease; instead, {instead}"
        )
    }
}

/// The alternative to a container engine.
pub const CONTAINER_ADVICE: &str =
    "run each container in the foreground, as a command: podman run --rm --cgroups=disabled IMAGE";
/// The alternative to a hypervisor's client.
pub const VIRTUAL_MACHINE_ADVICE: &str =
    "let the cluster run the virtual machine: qctl group create NAME --vm FILE";
/// The alternative to a call of systemd.
pub const OWN_UNIT_ADVICE: &str = "manage that service instead, with --service NAME";

/// Returns [`OWN_UNIT_ADVICE`] for this service.
#[must_use]
pub fn own_unit_advice(name: &str) -> String {
    OWN_UNIT_ADVICE.replace("NAME", name)
}
