//! Warns about the known weaknesses of a fence agent when one of its devices is added.

use quorum_core::power::{Device, Method};
use std::collections::BTreeSet;

/// The agents that `tests/labs/rows/power` runs.
const TESTED: [&str; 2] = ["fence_ipmilan", "fence_redfish"];

/// The agents that pass credentials as arguments to `ipmitool` or the SNMP tools, besides
/// those whose name ends with `_snmp`.
const EXPOSING: [&str; 12] = [
    "fence_emerson",
    "fence_ibmblade",
    "fence_idrac",
    "fence_ilo3",
    "fence_ilo4",
    "fence_ilo5",
    "fence_imm",
    "fence_intelmodular",
    "fence_ipdu",
    "fence_ipmilan",
    "fence_ipmilanplus",
    "fence_lindypdu",
];

/// Returns the remarks for a new method.
pub(super) fn remarks(method: &Method) -> BTreeSet<String> {
    let mut remarks = BTreeSet::new();
    for device in &method.devices {
        let agent = device.agent.as_str();
        if !TESTED.contains(&agent) {
            remarks.insert(format!(
                "{agent} is experimental: the tests of qctl do not run it"
            ));
        }
        if exposes_secret(device) {
            remarks.insert(format!(
                "{agent} puts its secret on the command line of another program, where local \
                 users can see it; mount /proc with hidepid on every node"
            ));
        }
    }
    remarks
}

fn exposes_secret(device: &Device) -> bool {
    let mut values = device.parameters.values();
    (device.agent.ends_with("_snmp") || EXPOSING.contains(&device.agent.as_str()))
        && values.any(|value| value.starts_with("secret:"))
}
