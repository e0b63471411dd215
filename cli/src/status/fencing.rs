//! Shows what each group's failover waits for.

use super::layout::{Layout, Urgency, tally};
use crate::client::host::Host;
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::output::WARNING_STYLE;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Group, GroupFencing};
use quorum_core::fencing::FencingMethod;
use std::collections::{BTreeMap, BTreeSet};

/// The fencing of each group, by group name. It is empty if the service is too old to report it.
pub(super) type Fencing = BTreeMap<String, GroupFencing>;

/// Returns the fencing method that is set for `group`, or `None` for `auto`.
pub(crate) fn configured_method(
    host: &Host,
    group: &str,
) -> Result<Option<FencingMethod>, Failure> {
    Ok(super::health::fetch(host)?
        .fencing
        .get(group)
        .and_then(|one| FencingMethod::named(&one.setting)))
}

/// Returns whether the group needs nothing but the lease.
fn is_lease_enough(fencing: &GroupFencing) -> bool {
    fencing.unfenced_storage.is_empty()
        && fencing.setting == "auto"
        && fencing.warning.is_none()
        && fencing
            .method
            .as_deref()
            .is_none_or(|method| method == "lease")
}

/// Describes a group's fencing method, and the storage that needs it.
pub(super) fn describe(fencing: &GroupFencing) -> String {
    match fencing.unfenced_storage.as_slice() {
        [] => fencing.text.clone(),
        storage => format!("{}   for {}", fencing.text, storage.join(", ")),
    }
}

/// Returns the section of `qctl status`, which is empty if the lease is enough for every group.
pub(super) fn section(all: &Fencing, layout: Layout) -> Table {
    let mut table = Table::section("FENCING", &[Column::FIT]);
    let (others, special): (Vec<_>, Vec<_>) = all.iter().partition(|(_, one)| is_lease_enough(one));
    if special.is_empty() {
        return table;
    }
    let (listed, counted) = layout.divide(special, |(_, one)| {
        let warning = one.warning.is_some().then_some(Urgency::Warning);
        one.awaits_power_off.then_some(Urgency::Faulty).or(warning)
    });
    for (name, fencing) in listed {
        table.row(&[name, &describe(fencing)]);
        if let Some(warning) = &fencing.warning {
            table.row(&[&"", &styled(WARNING_STYLE, warning)]);
        }
    }
    if !counted.is_empty() {
        let methods = counted.iter().map(|(_, one)| match one.warning {
            Some(_) => "with a warning",
            None => one.method.as_deref().unwrap_or("not running"),
        });
        table.note("groups by method: ", tally(methods));
    }
    if let Some((_, one)) = others.iter().find(|(_, one)| one.method.is_some()) {
        table.note("other groups: ", &one.text);
    }
    table
}

/// Returns a next step for each lost node whose groups wait until it is known to be off.
pub(super) fn next_steps(all: &Fencing, groups: &[Group]) -> Vec<String> {
    let waits = |group: &&Group| all.get(&group.name).is_some_and(|one| one.awaits_power_off);
    let nodes: BTreeSet<_> = groups
        .iter()
        .filter(waits)
        .flat_map(|group| &group.node)
        .collect();
    let step = |node| {
        format!(
            "if the wait for {node} lasts, get a token with qctl node fence {node} --confirm, switch {node} off by hand, then repeat that with --yes --if TOKEN"
        )
    };
    nodes.into_iter().map(step).collect()
}
