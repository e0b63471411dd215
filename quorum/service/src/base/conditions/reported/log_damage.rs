//! Damage that a node has found in the log of a quorum disk, and its wording.

use super::Describe;
use quorum_core::disks::LogFault;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// The disk's world-wide name, if it is one of a set.
    disk: Option<String>,
    /// The disk's name for an operator.
    name: String,
    pub(super) stage: Stage,
    /// What is damaged, for people.
    what: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Stage {
    Unverified,
    Repairing,
    /// The log has no vote, but the cluster has an intact majority.
    AwaitsRefill,
    BlocksTakeover,
    /// The node lacks the key that the log names.
    LacksKey,
    /// The owner has not been able to give every node a key.
    Unencrypted,
}

impl Fault {
    pub(crate) fn new(disk: Option<String>, name: String, fault: LogFault, orders: bool) -> Self {
        let (stage, what) = match fault {
            LogFault::Unverified => (Stage::Unverified, String::new()),
            LogFault::Damaged(what) => (Stage::Repairing, what),
            LogFault::Unrecoverable(what) if orders => (Stage::AwaitsRefill, what),
            LogFault::Unrecoverable(what) => (Stage::BlocksTakeover, what),
            LogFault::LacksKey => (Stage::LacksKey, String::new()),
        };
        Self {
            disk,
            name,
            stage,
            what,
        }
    }

    pub(crate) const fn unencrypted() -> Self {
        Self {
            disk: None,
            name: String::new(),
            stage: Stage::Unencrypted,
            what: String::new(),
        }
    }

    /// Returns the disk of a set, if its damage is certain.
    pub(super) fn damaged_disk(&self) -> Option<&str> {
        self.disk
            .as_deref()
            .filter(|_| self.stage != Stage::Unverified)
    }

    pub(crate) fn blocks_takeover(&self) -> bool {
        self.stage == Stage::BlocksTakeover
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "disk"
    }

    fn describe(&self, node: &str) -> String {
        let log = format!("the log on the quorum disk {}", self.name);
        let consequence = match self.stage {
            Stage::Unverified => {
                return format!("{node} has not been able to read all of {log} back for minutes");
            }
            Stage::LacksKey => {
                return format!("{node} lacks the key for the passwords and files in {log}");
            }
            Stage::Unencrypted => {
                return "passwords and files reach the quorum log unencrypted, because not every \
                        node has stored its key yet"
                    .to_owned();
            }
            Stage::Repairing => format!("{node} is repairing it"),
            Stage::AwaitsRefill => format!("it has no vote until {node} has refilled it"),
            Stage::BlocksTakeover => format!("may hide changes that {node} does not have"),
        };
        format!("{log} is damaged ({}), and {consequence}", self.what)
    }

    fn next_step(&self, _node: &str) -> String {
        match self.stage {
            Stage::Unverified => "check the speed of the link to that disk",
            Stage::Repairing | Stage::AwaitsRefill => {
                "if this lasts or recurs, replace the disk (qctl cluster disk --help)"
            }
            Stage::LacksKey => {
                "start another node, which sends the key, and make room in /var/lib/qctl. If no \
                 node has it, restore /var/lib/qctl/log-keys from a backup, or run: qctl cluster \
                 recover"
            }
            Stage::Unencrypted => "start or evict the missing nodes, and see qctl events on each",
            Stage::BlocksTakeover => {
                "start the nodes and quorum disks that are missing, above all the last owner. To \
                 continue without those changes, stop the service on every machine (systemctl \
                 stop qctl), then run on the node with the newest copy: qctl cluster recover"
            }
        }
        .to_owned()
    }
}
