//! The privileges that each kind of operation requires, and which of them this process lacks.

use crate::common::output::{ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE};
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};

/// An operation and its required capabilities, by number (capability.h) and name.
struct Requirement {
    what: &'static str,
    capabilities: &'static [(u8, &'static str)],
    also: &'static str,
}

const CAP_SYS_RAWIO: (u8, &str) = (17, "CAP_SYS_RAWIO");
const CAP_SYS_ADMIN: (u8, &str) = (21, "CAP_SYS_ADMIN");
const CAP_IPC_LOCK: (u8, &str) = (14, "CAP_IPC_LOCK");
const CAP_SYS_NICE: (u8, &str) = (23, "CAP_SYS_NICE");

/// The requirements, in the order in which users typically need them.
const REQUIREMENTS: [Requirement; 7] = [
    Requirement {
        what: "listing disks",
        capabilities: &[],
        also: "nothing",
    },
    Requirement {
        what: "reading or changing SCSI reservations by SG_IO",
        capabilities: &[CAP_SYS_RAWIO],
        also: "needs read access to the device",
    },
    Requirement {
        what: "resets",
        capabilities: &[CAP_SYS_RAWIO, CAP_SYS_ADMIN],
        also: "needs read access to the device",
    },
    Requirement {
        what: "NVMe reservations by passthrough",
        capabilities: &[CAP_SYS_ADMIN],
        also: "needs read access to the device",
    },
    Requirement {
        what: "reading reservations by IOC_PR (Linux 6.19 and later)",
        capabilities: &[],
        also: "needs read access to the device",
    },
    Requirement {
        what: "changing reservations by IOC_PR",
        capabilities: &[],
        also: "needs write access to the device",
    },
    Requirement {
        what: "locked memory and real-time priority (arbitrate)",
        capabilities: &[CAP_IPC_LOCK, CAP_SYS_NICE],
        also: "optional",
    },
];

/// An operation and the privileges that it requires.
#[derive(Serialize, JsonSchema)]
pub(super) struct Operation {
    what: &'static str,
    capabilities: Vec<&'static str>,
    also: &'static str,
    /// The capabilities that this process lacks.
    missing: Vec<&'static str>,
}

/// The privileges of this process.
pub(super) struct Privileges {
    /// The effective capabilities, or `None` if they cannot be read.
    effective: Option<u128>,
}

impl Privileges {
    pub(super) fn of_this_process() -> Self {
        Self {
            effective: quorum_host::proc::Fields::status("self").mask("CapEff"),
        }
    }

    fn missing_capabilities(&self, need: &Requirement) -> Vec<&'static str> {
        let has = |bit: u8| {
            self.effective
                .is_some_and(|effective| effective >> bit & 1 == 1)
        };
        need.capabilities
            .iter()
            .filter(|(bit, _)| !has(*bit))
            .map(|(_, name)| *name)
            .collect()
    }

    pub(super) fn operations(&self) -> Vec<Operation> {
        REQUIREMENTS
            .iter()
            .map(|need| Operation {
                what: need.what,
                capabilities: need.capabilities.iter().map(|(_, name)| *name).collect(),
                also: need.also,
                missing: self.missing_capabilities(need),
            })
            .collect()
    }

    /// Writes the privileges as text.
    pub(super) fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "{HEADING_STYLE}privileges of this process{HEADING_STYLE:#}"
        )?;
        for need in &REQUIREMENTS {
            let missing = self.missing_capabilities(need);
            if missing.is_empty() {
                writeln!(
                    page,
                    "  {HEALTHY_STYLE}yes{HEALTHY_STYLE:#}  {} ({})",
                    need.what, need.also
                )?;
            } else {
                let missing = missing.join(" and ");
                writeln!(
                    page,
                    "  {ERROR_STYLE}no{ERROR_STYLE:#}   {}: missing {missing}",
                    need.what
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_capabilities_are_named() {
        let rawio_only = Privileges {
            effective: Some(1 << 17),
        };
        assert_eq!(rawio_only.missing_capabilities(&REQUIREMENTS[1]), [""; 0]);
        assert_eq!(
            rawio_only.missing_capabilities(&REQUIREMENTS[2]),
            ["CAP_SYS_ADMIN"]
        );
        let unreadable = Privileges { effective: None };
        assert_eq!(
            unreadable.missing_capabilities(&REQUIREMENTS[1]),
            ["CAP_SYS_RAWIO"]
        );
        assert_eq!(unreadable.missing_capabilities(&REQUIREMENTS[0]), [""; 0]);
    }
}
