//! A small cluster in memory, against which harnesses validate the changes that they have parsed.

use quorum_core::change::{NewResource, Setting, Verb};
use quorum_service::requests::configuration::{Configuration, OfflineCluster};
use std::sync::LazyLock;

const FILE: &str = r#"
[nodes.a]
[nodes.b]
[networks.lan]
prefix = "10.0.0.0/24"
"#;

static CLUSTER: LazyLock<OfflineCluster> = LazyLock::new(|| {
    let file = Configuration::read(FILE).expect("a valid file");
    let mut cluster = OfflineCluster::new(&file).expect("a valid cluster");
    let resource = NewResource {
        name: "main".into(),
        kind: "command".into(),
        settings: vec![Setting::new("command", "sleep 1")],
    };
    let group = Verb::CreateGroup {
        group: "web".into(),
        settings: Vec::new(),
        resources: vec![resource],
    };
    cluster.change(group).expect("a valid group");
    cluster
});

/// Validates a change as the owner does. If that accepts it, the planner must be able to place the
/// groups afterwards.
pub(crate) fn try_change(verb: Verb) {
    let mut cluster = CLUSTER.clone();
    if cluster.change(verb).is_ok() {
        let nodes = cluster.nodes();
        let placed = cluster.place(None);
        assert!(placed.iter().all(|group| nodes.contains(&group.node)));
    }
}
