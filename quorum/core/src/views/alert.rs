//! The events that nodes emit, and the alert for each.
//!
//! Alerts go to agents written for Pacemaker, which knows nodes, fencing and resource operations.
//! All other events have the kind `cluster`.

use super::episode_step::Step;

/// The event details passed to an alert agent, in addition to the event's subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alert {
    /// A node joined or left. Contains its new state.
    Node(&'static str),
    /// From now on, the quorum disk rejects a node's access, or the node has no power.
    Fencing,
    /// An operation on a resource, and the exit code that an OCF agent would have given.
    Resource(&'static str, u8),
    /// An event with no Pacemaker equivalent.
    Cluster,
}

/// Every event that `all` selects, and its alert.
pub const EVENTS: &[(&str, Alert)] = &[
    ("node-joined", Alert::Node("member")),
    ("node-lost", Alert::Node("lost")),
    ("node-fenced", Alert::Fencing),
    ("node-powered-off", Alert::Fencing),
    ("resource-online", Alert::Resource("start", 0)),
    ("resource-offline", Alert::Resource("stop", 0)),
    ("resource-failed", Alert::Resource("monitor", 1)),
    ("resource-left", Alert::Resource("stop", 1)),
    ("change", Alert::Cluster),
    ("cluster-at-risk", Alert::Cluster),
    ("cluster-safe", Alert::Cluster),
    ("contradiction", Alert::Cluster),
    ("copy", Alert::Cluster),
    ("copy-replaced", Alert::Cluster),
    ("copy-set-aside", Alert::Cluster),
    ("created", Alert::Cluster),
    ("database", Alert::Cluster),
    ("disk-ended", Alert::Cluster),
    ("disk-exposed", Alert::Cluster),
    ("disk-held", Alert::Cluster),
    ("epoch", Alert::Cluster),
    ("fencing-failed", Alert::Cluster),
    ("gives-way", Alert::Cluster),
    ("group-failed", Alert::Cluster),
    ("group-frozen", Alert::Cluster),
    ("group-thawed", Alert::Cluster),
    ("guest", Alert::Cluster),
    ("hold", Alert::Cluster),
    ("interface-failed", Alert::Cluster),
    ("interface-up", Alert::Cluster),
    ("late-change", Alert::Cluster),
    ("membership", Alert::Cluster),
    ("migration", Alert::Cluster),
    ("monitor-hung", Alert::Cluster),
    ("network", Alert::Cluster),
    ("node-left", Alert::Cluster),
    ("node-unreachable", Alert::Cluster),
    ("outage", Alert::Cluster),
    ("power-device-failed", Alert::Cluster),
    ("power-device-restored", Alert::Cluster),
    ("quorum-disk", Alert::Cluster),
    ("quorum-lost", Alert::Cluster),
    ("quorum-restored", Alert::Cluster),
    ("reference-lost", Alert::Cluster),
    ("reference-restored", Alert::Cluster),
    ("refused", Alert::Cluster),
    ("regroup", Alert::Cluster),
    ("reload", Alert::Cluster),
    ("restored", Alert::Cluster),
    ("roll-ended", Alert::Cluster),
    ("roll-halted", Alert::Cluster),
    ("suspected", Alert::Cluster),
    ("term-ended", Alert::Cluster),
    ("trouble", Alert::Cluster),
    ("twin", Alert::Cluster),
    ("unit", Alert::Cluster),
    ("unreadable", Alert::Cluster),
];

/// The default of `alerts/NAME/events`: the alerts that Pacemaker sends, and the urgent events.
const DEFAULT_EVENTS: [&str; 4] = ["node", "fencing", "resource", "urgent"];

/// The events that `urgent` selects: those that need a person, and their ends.
const URGENT_EVENTS: &[&str] = &[
    "cluster-at-risk",
    "cluster-safe",
    "fencing-failed",
    "group-failed",
    "node-lost",
    "node-powered-off",
    "power-device-failed",
    "power-device-restored",
    "quorum-lost",
    "quorum-restored",
    "resource-failed",
    "roll-halted",
];

/// The filter entry that selects the events about conditions.
const CONDITIONS: &str = "conditions";

impl Alert {
    /// Returns the alert for an event.
    #[must_use]
    pub fn of(event: &str) -> Self {
        let known = EVENTS.iter().find(|(name, _)| *name == event);
        known.map_or(Self::Cluster, |(_, alert)| *alert)
    }

    /// Returns whether an event needs a person, or ends one that did.
    #[must_use]
    pub fn is_urgent(event: &str) -> bool {
        URGENT_EVENTS.contains(&event)
    }

    /// Returns the value of `CRM_alert_kind`.
    #[must_use]
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Node(_) => "node",
            Self::Fencing => "fencing",
            Self::Resource(..) => "resource",
            Self::Cluster => "cluster",
        }
    }
}

/// Returns whether the filter `chosen` selects `event`. Each entry is an event name, an alert kind,
/// `urgent`, `all` or `conditions`. The events about conditions repeat what other events report, so
/// only their names and `conditions` select them.
#[must_use]
pub fn is_chosen(chosen: Option<&[String]>, event: &str) -> bool {
    if Step::of_event(event).is_some() {
        let mut chosen = chosen.into_iter().flatten();
        return chosen.any(|one| one == CONDITIONS || one == event);
    }
    let kind = Alert::of(event).kind();
    let means = |one: &str| {
        one == "all" || one == kind || one == event || one == "urgent" && Alert::is_urgent(event)
    };
    match chosen {
        Some(chosen) => chosen.iter().any(|one| means(one)),
        None => DEFAULT_EVENTS.into_iter().any(means),
    }
}

/// Validates one entry of an event filter.
pub(super) fn check_event_filter_entry(one: &str) -> Result<(), String> {
    let mut names = EVENTS.iter();
    if matches!(one, "all" | "urgent" | CONDITIONS)
        || Step::of_event(one).is_some()
        || names.any(|(name, alert)| *name == one || alert.kind() == one)
    {
        return Ok(());
    }
    let names: Vec<&str> = EVENTS.iter().map(|(name, _)| *name).collect();
    Err(format!(
        "contains the unknown event {one:?}; valid values: all, urgent, node, fencing, resource, cluster, {}, {CONDITIONS}, {}",
        names.join(", "),
        Step::ALL.map(Step::event).join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::{check_event_filter_entry, is_chosen};

    #[test]
    fn event_filter_defaults_to_pacemaker_alerts() {
        let all = ["node-lost", "resource-failed", "change", "an-event-to-come"];
        let selected = |chosen: Option<&[&str]>| {
            let chosen: Option<Vec<String>> =
                chosen.map(|all| all.iter().map(|one| (*one).to_owned()).collect());
            let selected = all.into_iter();
            selected
                .filter(|event| is_chosen(chosen.as_deref(), event))
                .collect::<Vec<_>>()
        };
        assert_eq!(selected(None), all[..2]);
        assert_eq!(selected(Some(&["all"])), all);
        assert_eq!(
            selected(Some(&["cluster", "node-lost"])),
            [all[0], all[2], all[3]]
        );
        assert!(
            check_event_filter_entry("node-lost")
                .and(check_event_filter_entry("cluster"))
                .is_ok()
        );
        assert!(check_event_filter_entry("node-lots").is_err());
    }
}
