//! Consistency checks for labels, `spread`, and the references of networks.

use super::code;
use super::problems::Findings;
use crate::views::{Group, Network, Views};
use quorum_advice::{Step, advice};

impl Findings<'_> {
    /// Checks the labels of all nodes and the references of all networks.
    pub(super) fn check_topology(&mut self, views: &Views) {
        for network in views.networks.values() {
            self.check_references(views, network);
        }
    }

    fn check_references(&mut self, views: &Views, network: &Network) {
        let Network { name, prefix, .. } = network;
        for address in &network.references {
            if address.is_ipv4() != prefix.first().is_ipv4() {
                let text = format!(
                    "the reference {address} must have the same IP version as {name} ({prefix})"
                );
                self.report(code::USAGE, text);
            }
            if views.index.holders(*address).next().is_some() {
                let text = format!(
                    "{address} cannot be both an address in this cluster and a reference of \
                     {name}: use another host as the reference, such as the gateway"
                );
                self.report(code::REFUSED, text);
            }
        }
    }

    pub(super) fn check_group_topology(&mut self, views: &Views, group: &Group) {
        let name = &group.name;
        if let Some(key) = &group.spread
            && !self.awaits_nodes()
            && views.nodes.values().all(|node| node.label(key).is_none())
        {
            let text = advice!(
                "{name} is spread by {key}, but no node would have such a label. Change that \
                 setting, or first run: {}",
                Step::set_node("NODE", format!("labels={key}:VALUE"))
            );
            self.report(code::NO_SUCH, text);
        }
        if group.reaches.is_empty() {
            return;
        }
        for network in &group.reaches {
            match views.networks.get(network) {
                None => {
                    let text = format!("{name} refers to unknown network {network} in \"reaches\"");
                    self.report(code::NO_SUCH, text);
                }
                Some(known) if known.references.is_empty() => {
                    let text = advice!(
                        "{name} has {network} in \"reaches\", so that network needs a reference: \
                         {}",
                        Step::set_network(network, "reference=ADDRESS")
                    );
                    self.report(code::REFUSED, text);
                }
                Some(_) => {}
            }
        }
    }

    /// Reports a label in `only` that no node has, unless a node that has yet to join may get it.
    pub(super) fn check_unmatched_label(&mut self, whose: &str, label: &str) {
        if !self.awaits_nodes() {
            let text = advice!(
                "{whose} has {label} in \"only\", but no node would have that label. Change that \
                 setting, or first run: {}",
                Step::set_node("NODE", format!("labels={label}"))
            );
            self.report(code::NO_SUCH, text);
        }
    }
}
