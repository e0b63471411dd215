//! The wording of a probe whose evidence has expired.

use super::Describe;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_core::conditions::Probe;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    #[serde(serialize_with = "write_name", deserialize_with = "read_name")]
    pub(crate) probe: Probe,
    pub(crate) target: Option<String>,
}

fn write_name<S: Serializer>(probe: &Probe, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(probe.name())
}

fn read_name<'de, D: Deserializer<'de>>(from: D) -> Result<Probe, D::Error> {
    Probe::from_name(&String::deserialize(from)?).ok_or_else(|| Error::custom("unknown probe"))
}

impl Fault {
    fn target(&self) -> &str {
        self.target.as_deref().unwrap_or("its groups")
    }

    const fn is_of_quorum_disk(&self) -> bool {
        matches!(self.probe, Probe::QuorumDisk | Probe::QuorumPaths)
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        if self.is_of_quorum_disk() {
            "disk"
        } else {
            "resources"
        }
    }

    fn describe(&self, node: &str) -> String {
        let target = self.target();
        let what = match self.probe {
            Probe::DataDisks => {
                return format!("a command for the disks of {target} hangs on {node}");
            }
            Probe::PeerReport => return format!("{node} has no report on the health of {target}"),
            Probe::Stray => {
                return format!(
                    "{node} cannot determine whether it runs {target} (the probe does not end)"
                );
            }
            Probe::StateDirectory => "its state directory",
            Probe::Certificate => "its HTTPS certificate",
            Probe::Interfaces => "its network interfaces",
            Probe::References => "the networks' references",
            Probe::PacketSize => "whether its large packets reach the other nodes",
            Probe::QuorumDisk => &format!("its access to the quorum disk {target}"),
            Probe::QuorumPaths => &format!("its paths to the quorum disk {target}"),
            Probe::DataPaths => "its paths to the data disks",
            Probe::HostRules => "its settings for volumes",
            Probe::Mounts => "its mounts of unfenced storage",
            Probe::OpenFiles => "who writes to its network file systems",
            Probe::Watchdog => "its watchdog",
            Probe::Power => "the power devices",
            Probe::Monitors => "its running resources",
            Probe::Guests => &format!("the guests of {target}"),
            Probe::Copy => &format!("its copy of {target}"),
            Probe::FollowedFiles => &format!("the files of {target}"),
            Probe::HealthCheck => &format!("the health of {target}"),
            Probe::Prerequisites => &format!("the prerequisites of {target}"),
        };
        format!("{node} cannot check {what}")
    }

    fn next_step(&self, node: &str) -> String {
        match self.probe {
            Probe::QuorumDisk | Probe::QuorumPaths => format!("qctl disk check   (on {node})"),
            Probe::DataPaths => format!("try `dmsetup status` and `multipath -ll` on {node}"),
            Probe::DataDisks => format!("look for a blocked lvm, mdadm or zpool on {node}"),
            Probe::Stray => format!("repair that on {node}"),
            Probe::Guests => format!("try `virsh list`, and look for hung storage on {node}"),
            Probe::Interfaces | Probe::References | Probe::PacketSize => {
                format!("try `ip address` on {node}")
            }
            Probe::PeerReport => "check the connection between them".to_owned(),
            Probe::StateDirectory
            | Probe::Certificate
            | Probe::HostRules
            | Probe::Watchdog
            | Probe::Monitors => {
                format!("look for a stalled system disk on {node}")
            }
            Probe::Mounts
            | Probe::OpenFiles
            | Probe::Power
            | Probe::Copy
            | Probe::FollowedFiles
            | Probe::HealthCheck
            | Probe::Prerequisites => {
                format!("look for a hung mount or program on {node}")
            }
        }
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        let kind = if self.is_of_quorum_disk() {
            "quorum-disk"
        } else {
            "trouble"
        };
        new_event(kind, &[self.topic(), node], self.problem(node))
    }
}
