//! Every command that the cluster's decisions can advise, with its command line.

use crate::Argument;
use minicbor::{Decode, Encode};
use std::fmt;

/// A command for an operator to run.
///
/// It is stored and sent as its command line, so that a node can show the steps of a later version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Step(#[n(0)] String);

impl Step {
    /// Wraps a command line that another node has made from a step.
    #[must_use]
    pub const fn received(line: String) -> Self {
        Self(line)
    }

    /// Returns the command line.
    #[must_use]
    pub fn line(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Declares a constructor for each row, and a list of all rows for the tests.
macro_rules! steps {
    ($($name:ident($($argument:ident),*) => $line:literal;)*) => {
        impl Step {
            $(
                #[doc = concat!("Returns `qctl ", $line, "`.")]
                #[must_use]
                pub fn $name($($argument: impl Argument),*) -> Self {
                    Self(format!(concat!("qctl ", $line) $(, $argument = $argument.quoted())*))
                }
            )*

            /// Returns every step. `value_of` supplies the argument of each name.
            #[must_use]
            pub fn examples(value_of: fn(&str) -> &'static str) -> Vec<Self> {
                vec![$(Self::$name($(value_of(stringify!($argument))),*)),*]
            }
        }
    };
}

steps! {
    status() => "status";
    events() => "events";
    why(group) => "why {group}";
    help() => "--help";

    start_cluster() => "cluster start";
    start_cluster_alone() => "cluster start --alone";
    start_cluster_from_disk() => "cluster start --from-disk";
    stop_cluster() => "cluster stop";
    unhold_cluster() => "cluster unhold";
    check_cluster() => "cluster check";
    set_cluster(setting) => "cluster set {setting}";
    upgrade_cluster() => "cluster upgrade";
    upgrade_cluster_confirmed() => "cluster upgrade --yes";
    destroy_cluster_confirmed() => "cluster destroy --yes";
    recover_cluster() => "cluster recover";
    recover_cluster_confirmed() => "cluster recover --yes";
    recover_cluster_on(disk) => "cluster recover --disk {disk}";
    invite_replacement(node) => "cluster invite --replaces {node}";
    move_log_to(disk) => "cluster disk {disk}";
    replace_quorum_disk(old, disk) => "cluster disk replace {old} {disk}";
    cluster_help() => "cluster --help";
    cancel_queued() => "cluster cancel";
    list_quorum_disks() => "cluster disk list";
    invite() => "cluster invite";
    invite_witness() => "cluster invite --witness";
    join() => "cluster join";
    set_cluster_help() => "cluster set --help";

    show_group(group) => "group show {group}";
    start_group(group) => "group start {group}";
    start_group_from(group, node) => "group start {group} --from {node}";
    start_group_from_confirmed(group, node) => "group start {group} --from {node} --yes";
    stop_group(group) => "group stop {group}";
    stop_with_dependents(group) => "group stop {group} --all";
    restart_group(group) => "group restart {group}";
    move_group(group) => "group move {group}";
    move_group_to(group, node) => "group move {group} {node}";
    move_displacing(group, node) => "group move {group} {node} --displace";
    set_group(group, setting) => "group set {group} {setting}";
    unhold_group(group) => "group unhold {group}";
    adopt_guest(group) => "group adopt {group}";
    restore_group(group, node) => "group restore {group} --on {node}";
    release_group_confirmed(group, node) => "group release {group} --node {node} --yes";
    forget_disks(group, wwids) => "group forget-disk {group} {wwids}";
    forget_disks_confirmed(group, wwids) => "group forget-disk {group} {wwids} --yes";
    group_help() => "group --help";
    list_groups() => "group list";

    set_resource(group, resource, setting) => "resource set {group}.{resource} {setting}";
    start_resource(group, resource) => "resource start {group}.{resource}";
    clear_resource(group, resource) => "resource clear {group}.{resource}";
    list_kinds() => "resource kinds";
    show_kind(kind) => "resource kinds {kind}";

    list_nodes() => "node list";
    set_node(node, setting) => "node set {node} {setting}";
    pause_node(node) => "node pause {node}";
    leave_cluster(node) => "node leave {node}";
    evict_node_confirmed(node) => "node evict {node} --yes";
    test_fencing(node) => "node fence {node} --test";
    test_power_method(node, method) => "node fence {node} --test --method {method}";
    declare_off(node) => "node fence {node} --confirm";
    declare_off_confirmed(node) => "node fence {node} --confirm --yes";
    list_power_devices() => "node power list";
    add_power_device(node) => "node power add {node} AGENT";
    set_watchdog(node) => "node watchdog set {node}";
    set_watchdog_timeout(node, seconds) => "node watchdog set {node} --timeout {seconds}s";
    trust_watchdog(node) => "node watchdog set {node} --trust";
    test_watchdog(node) => "node watchdog test {node}";
    remove_watchdog(node) => "node watchdog remove {node}";
    node_help() => "node --help";
    evict_node(node) => "node evict {node}";
    leave_here() => "node leave";
    list_power_devices_of(node) => "node power list {node}";
    add_power_device_help() => "node power add --help";
    fence_help() => "node fence --help";

    list_networks() => "network list";
    set_network(network, setting) => "network set {network} {setting}";
    network_help() => "network --help";

    list_witnesses() => "witness list";
    witness_help() => "witness --help";

    roll_status() => "roll status";
    halt_roll() => "roll halt";
    cancel_roll() => "roll cancel";
    roll_help() => "roll --help";
    start_roll_help() => "roll start --help";

    list_config() => "config list";
    set_config(setting) => "config set {setting}";
    apply_config() => "config apply FILE";
    export_config() => "config export";

    list_secrets() => "secret list";
    set_secret(secret) => "secret set {secret}";
    set_secret_help() => "secret set --help";

    list_disks() => "disk list";
    show_disk(disk) => "disk show {disk}";
    clear_keys_help() => "disk pr clear --help";

    list_tokens() => "access list";
    revoke_token(token) => "access revoke {token}";
    open_access_help() => "access open --help";
    grant_token_help() => "access grant --help";
}
