//! The page of a cluster node: its own figures, and its view of the cluster.

use super::{Page, as_f64};
use crate::constraints::{DISK_STATES, GROUP_STATES, NODE_STATES};
use crate::documents::{HealthState, Metrics};

/// Formats a node's metrics. `None` stands for a service that does not respond.
#[must_use]
pub fn node_page(metrics: Option<&Metrics>) -> String {
    let mut page = Page::default();
    let help = "1 while this node's service is responding.";
    page.gauge("qctl_up", help, &[(&[], metrics.is_some().into())]);
    if let Some(metrics) = metrics {
        for add in [
            add_own,
            add_counts,
            add_cluster,
            add_nodes,
            add_groups,
            add_disks,
            add_copies,
        ] {
            add(&mut page, metrics);
        }
    }
    page.into_text()
}

fn add_own(page: &mut Page, metrics: &Metrics) {
    let mut own = Objects::new(page, metrics, [metrics], |own| vec![("node", &own.node)]);
    let help = "1 while the quorum disk has an owner known to this node.";
    own.flag("qctl_quorate", help, |own| own.quorate);
    let help = "1 while this node owns the quorum disk.";
    own.flag("qctl_disk_owner", help, |own| own.owner);
    let help = "The age of the last proof of ownership of the quorum disk.";
    own.gauge("qctl_disk_lease_age_seconds", help, |own| own.proof_age);
    let help = "Duration of the last clean round on the disk.";
    own.gauge("qctl_disk_round_seconds", help, |own| own.disk_round);
    let help = "Time until this node stops its groups, unless its lease is renewed.";
    own.gauge("qctl_watchdog_headroom_seconds", help, |own| own.headroom);
    let help = "When this node's HTTPS certificate expires.";
    own.count("qctl_certificate_expiry_timestamp_seconds", help, |own| {
        own.certificate_expiry
    });
}

fn add_cluster(page: &mut Page, metrics: &Metrics) {
    let states = [
        ("healthy", HealthState::Healthy),
        ("degraded", HealthState::Degraded),
        ("down", HealthState::Down),
    ];
    let mut cluster = Objects::new(page, metrics, [metrics], |_| Vec::new());
    let help = "1 for the state that qctl status reports.";
    cluster.by_label("qctl_cluster_state", help, "state", |all| {
        states.map(|(word, state)| (word, (all.state == Some(state)).into()))
    });
    let help = "The conditions of this kind that keep the cluster from being healthy.";
    cluster.by_label("qctl_conditions", help, "kind", |all| {
        let counts = all.conditions.iter();
        counts.map(|(kind, count)| (kind.as_str(), as_f64(*count)))
    });
    let help = "How many more quorum disks may fail without a loss of quorum.";
    cluster.count("qctl_quorum_disks_may_fail", help, |all| {
        Some(all.disks_may_fail)
    });
}

fn add_nodes(page: &mut Page, metrics: &Metrics) {
    let mut nodes = Objects::new(page, metrics, &metrics.by_node, |node| {
        vec![("node", &node.name)]
    });
    nodes.state("qctl_node_state", &NODE_STATES, |node| &node.state);
    let help = "The groups that are assigned to the node.";
    nodes.count("qctl_node_groups", help, |node| Some(node.groups));
}

fn add_groups(page: &mut Page, metrics: &Metrics) {
    let mut groups = Objects::new(page, metrics, &metrics.by_group, |group| {
        vec![("group", &group.name)]
    });
    groups.state("qctl_group_state", &GROUP_STATES, |group| &group.state);
    let help = "1 for the node that the group is assigned to.";
    groups.by_label("qctl_group_node", help, "node", |group| {
        group.node.as_deref().map(|node| (node, 1.0))
    });
    let help = "1 while the group should run.";
    groups.flag("qctl_group_wanted", help, |group| group.wanted);
    let help = "1 while the group should run, but is not online or has lost all its services.";
    groups.flag("qctl_group_down", help, |group| group.down);
    let help = "1 while the group is on hold.";
    groups.flag("qctl_group_held", help, |group| group.held);
    let help = "1 while another node could take the group over.";
    groups.flag("qctl_group_can_fail_over", help, |group| {
        group.can_fail_over
    });
    let help = "The group's resources that have failed or could not be stopped.";
    groups.count("qctl_group_failed_resources", help, |group| {
        Some(group.failed_resources)
    });
}

fn add_disks(page: &mut Page, metrics: &Metrics) {
    let mut disks = Objects::new(page, metrics, &metrics.by_disk, |disk| {
        vec![("disk", &disk.name), ("wwid", &disk.wwid)]
    });
    disks.state("qctl_quorum_disk_state", &DISK_STATES, |disk| &disk.state);
    let help = "1 while the disk has a vote.";
    disks.flag("qctl_quorum_disk_voting", help, |disk| disk.voting);
}

fn add_copies(page: &mut Page, metrics: &Metrics) {
    let mut copies = Objects::new(page, metrics, &metrics.copies, |copy| {
        vec![("group", &copy.group), ("node", &copy.node)]
    });
    let help = "1 while this copy of a replicated group is current.";
    copies.flag("qctl_copy_current", help, |copy| copy.state == "current");
    let help = "1 while this copy is the primary.";
    copies.flag("qctl_copy_primary", help, |copy| copy.primary);
    let help = "How much of its primary's log a connected standby has yet to replay.";
    copies.count("qctl_copy_lag_bytes", help, |copy| copy.lag_bytes);
    let help = "The timeline of a PostgreSQL copy.";
    copies.count("qctl_copy_timeline", help, |copy| {
        copy.timeline.map(u64::from)
    });
}

/// Adds the number of nodes and groups in each state. Existing queries rely on these series having
/// no label `cluster`, and on a state without groups having no series.
fn add_counts(page: &mut Page, metrics: &Metrics) {
    for (name, help, by_state) in [
        ("qctl_nodes", "The nodes of the cluster.", &metrics.nodes),
        ("qctl_groups", "The groups of the cluster.", &metrics.groups),
    ] {
        let all = by_state
            .iter()
            .map(|(state, count)| (vec![("state", state.as_str())], count))
            .collect();
        Objects { page, all }.count(name, help, |count| Some(*count));
    }
}

type Labels<'a> = Vec<(&'a str, &'a str)>;

/// Objects of one type with their labels. Each method adds one metric for all of them.
struct Objects<'a, T> {
    page: &'a mut Page,
    all: Vec<(Labels<'a>, &'a T)>,
}

impl<'a, T> Objects<'a, T> {
    fn new(
        page: &'a mut Page,
        metrics: &'a Metrics,
        objects: impl IntoIterator<Item = &'a T>,
        labels: impl Fn(&'a T) -> Labels<'a>,
    ) -> Self {
        let cluster = ("cluster", metrics.cluster.as_str());
        let all = objects
            .into_iter()
            .map(|object| ([vec![cluster], labels(object)].concat(), object))
            .collect();
        Self { page, all }
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Fn(&T) -> Option<f64>) {
        let samples: Vec<_> = self
            .all
            .iter()
            .filter_map(|(labels, object)| Some((labels.as_slice(), value(object)?)))
            .collect();
        self.page.gauge(name, help, &samples);
    }

    fn count(&mut self, name: &str, help: &str, value: impl Fn(&T) -> Option<u64>) {
        self.gauge(name, help, |object| value(object).map(as_f64));
    }

    fn flag(&mut self, name: &str, help: &str, value: impl Fn(&T) -> bool) {
        self.gauge(name, help, |object| Some(value(object).into()));
    }

    fn state(&mut self, name: &str, states: &'a [&'a str], state: fn(&T) -> &str) {
        let help = "1 for the current state, and 0 for the others.";
        self.by_label(name, help, "state", |object| {
            states
                .iter()
                .map(move |one| (*one, (*one == state(object)).into()))
        });
    }

    /// Adds several samples for each object, which differ in one more label.
    fn by_label<I>(&mut self, name: &str, help: &str, label: &str, values: impl Fn(&'a T) -> I)
    where
        I: IntoIterator<Item = (&'a str, f64)>,
    {
        let mut samples = Vec::new();
        for (labels, object) in &self.all {
            for (text, value) in values(object) {
                samples.push(([labels.as_slice(), &[(label, text)]].concat(), value));
            }
        }
        let samples: Vec<_> = samples
            .iter()
            .map(|(labels, value)| (labels.as_slice(), *value))
            .collect();
        self.page.gauge(name, help, &samples);
    }
}

#[cfg(test)]
mod tests {
    use super::{Metrics, node_page};
    use crate::requests::DataCopy;

    #[test]
    fn a_copy_has_only_the_metrics_that_are_known() {
        let copy = DataCopy {
            group: "db".into(),
            node: "b".into(),
            state: "current".into(),
            lag_bytes: Some(512),
            ..DataCopy::default()
        };
        let text = node_page(Some(&Metrics {
            cluster: "alpha".into(),
            copies: vec![copy],
            ..Metrics::default()
        }));
        assert_eq!(
            Vec::from_iter(text.lines().filter(|line| line.starts_with("qctl_copy"))),
            [
                r#"qctl_copy_current{cluster="alpha",group="db",node="b"} 1"#,
                r#"qctl_copy_primary{cluster="alpha",group="db",node="b"} 0"#,
                r#"qctl_copy_lag_bytes{cluster="alpha",group="db",node="b"} 512"#,
            ]
        );
    }

    #[test]
    fn series_of_version_0_1_2_keep_their_labels() {
        let text = node_page(Some(&Metrics {
            cluster: "alpha".into(),
            node: "a".into(),
            proof_age: Some(1.0),
            disk_round: Some(2.0),
            headroom: Some(3.0),
            nodes: [("online".into(), 2)].into(),
            groups: [("stopped".into(), 4)].into(),
            ..Metrics::default()
        }));
        for sample in [
            r#"qctl_quorate{cluster="alpha",node="a"} 0"#,
            r#"qctl_disk_owner{cluster="alpha",node="a"} 0"#,
            r#"qctl_disk_lease_age_seconds{cluster="alpha",node="a"} 1"#,
            r#"qctl_disk_round_seconds{cluster="alpha",node="a"} 2"#,
            r#"qctl_watchdog_headroom_seconds{cluster="alpha",node="a"} 3"#,
            r#"qctl_nodes{state="online"} 2"#,
            r#"qctl_groups{state="stopped"} 4"#,
        ] {
            let name = sample.split('{').next();
            let found = text.lines().filter(|line| line.split('{').next() == name);
            assert_eq!(Vec::from_iter(found), [sample]);
        }
    }

    #[test]
    fn unresponsive_service_is_reported_as_down() {
        let text = node_page(None);
        assert!(text.ends_with("\nqctl_up 0\n"), "{text}");
    }
}
