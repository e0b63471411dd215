//! The wording of host settings that would activate a group's volume outside the cluster.

use super::Describe;
use quorum_resources::kinds::BrokenRule;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fault {
    Broken { group: String, rule: BrokenRule },
    SameHostId { other: String },
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "resources"
    }

    fn describe(&self, node: &str) -> String {
        let (group, rule) = match self {
            Self::Broken { group, rule } => (group, rule),
            Self::SameHostId { other } => {
                return format!("{node} has the host ID of {other}, so ZFS cannot tell them apart");
            }
        };
        match rule {
            BrokenRule::InCrypttab { .. } => {
                format!("{node} would open the encrypted volume of {group} when it boots")
            }
            BrokenRule::AutoAssembly { .. } | BrokenRule::ArrayListed { .. } => {
                format!("{node} would assemble the array of {group} when it boots")
            }
            BrokenRule::PoolCached { .. } | BrokenRule::ImportScan => {
                format!("{node} would import the pool of {group} when it boots")
            }
            BrokenRule::NoHostId => {
                format!("{node} has no host ID, which the pool of {group} needs")
            }
            BrokenRule::PoolSuspended => format!("the pool of {group} is suspended on {node}"),
        }
    }

    fn next_step(&self, node: &str) -> String {
        let rule = match self {
            Self::Broken { rule, .. } => rule,
            Self::SameHostId { .. } => return format!("zgenhostid -f   (on {node})"),
        };
        match rule {
            BrokenRule::InCrypttab { name } => format!("remove {name} from its /etc/crypttab"),
            BrokenRule::AutoAssembly { file } => {
                format!("put `AUTO -all` into its {file}, and rebuild its initramfs")
            }
            BrokenRule::ArrayListed { file } => {
                format!(
                    "move the ARRAY line from its {file} to the agent's own file, and rebuild its initramfs"
                )
            }
            BrokenRule::PoolCached { pool } => {
                format!(
                    "zpool set cachefile=none {pool}, or renew its /etc/zfs/zpool.cache if the pool is elsewhere"
                )
            }
            BrokenRule::ImportScan => format!("systemctl disable zfs-import-scan   (on {node})"),
            BrokenRule::NoHostId => format!("zgenhostid   (on {node})"),
            BrokenRule::PoolSuspended => {
                format!("qctl node pause {node}, and reboot it. Never run `zpool clear` there")
            }
        }
    }
}
