//! The wording of a lost address, link or network.

use super::Describe;
use serde::{Deserialize, Serialize};

/// Maximum number of machines that a sentence names.
const NAMES_MAX: usize = 5;

/// `network` is absent for an address that is in none of the cluster's networks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case")]
pub(crate) enum Fault {
    AddressMissing {
        network: Option<String>,
        address: String,
    },
    /// The host has another address in its place, as after a new DHCP lease.
    AddressReplaced {
        address: String,
        /// All addresses that the node would have if it adopted the new one.
        addresses: Vec<String>,
    },
    /// The database has an address for the node that the host lacks, so the node keeps its own.
    AddressUnassigned {
        address: String,
        /// The addresses at which the node listens instead.
        listens: Vec<String>,
    },
    LinkDown {
        network: Option<String>,
        why: String,
    },
    /// Other machines respond only on another network.
    Unreachable {
        network: Option<String>,
        machines: Vec<String>,
    },
    /// Only small packets reach these machines, although the route has this MTU.
    LargePacketsDropped {
        network: Option<String>,
        mtu: usize,
        machines: Vec<String>,
    },
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "networks"
    }

    fn describe(&self, node: &str) -> String {
        let name = |network: &Option<String>| match network {
            Some(name) => format!("network {name}"),
            None => "one of its networks".to_owned(),
        };
        match self {
            Self::AddressMissing { network, address } => {
                format!("{node} lacks its address {address} on {}", name(network))
            }
            Self::AddressReplaced { address, .. } => {
                format!("{node} no longer has the address {address}")
            }
            Self::AddressUnassigned { address, .. } => {
                format!("{node} does not have the address {address} that is recorded for it")
            }
            Self::LinkDown { network, why } => {
                format!("{node} is disconnected from {} ({why})", name(network))
            }
            Self::Unreachable { network, machines } => {
                format!(
                    "{node} cannot reach {} on {}",
                    list(machines),
                    name(network)
                )
            }
            Self::LargePacketsDropped {
                network,
                mtu,
                machines,
            } => format!(
                "packets of {mtu} bytes from {node} do not reach {} on {}",
                list(machines),
                name(network)
            ),
        }
    }

    fn next_step(&self, node: &str) -> String {
        match self {
            Self::AddressMissing { .. } => {
                "check its cable, its switch and the interface's configuration".to_owned()
            }
            Self::AddressReplaced { addresses, .. } => format!(
                "restore it, or run on {node}: qctl cluster start --address {}",
                addresses.join(" --address ")
            ),
            Self::AddressUnassigned { listens, .. } => format!(
                "assign it, or run: qctl node set {node} address={}",
                listens.join(",")
            ),
            Self::LinkDown { .. } => "repair the link".to_owned(),
            Self::Unreachable { .. } => "check the switch, the VLAN and the firewalls".to_owned(),
            Self::LargePacketsDropped { .. } => {
                "set the same MTU on the nodes and on every switch port between them".to_owned()
            }
        }
    }
}

fn list(machines: &[String]) -> String {
    let (named, rest) = machines.split_at(machines.len().min(NAMES_MAX));
    match rest.len() {
        0 => named.join(", "),
        count => format!("{} and {count} more", named.join(", ")),
    }
}
