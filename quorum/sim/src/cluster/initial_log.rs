//! Builds the initial log of an established cluster, with admitted nodes and some groups that
//! should run.

use quorum_core::change::{Change, NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect, Key, Transaction, TransactionPayload};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::level::Level;
use quorum_core::placement::Facts;

pub(super) const CLUSTER: ClusterId = ClusterId([7; 16]);
/// The groups of every simulated cluster.
pub(super) const GROUPS: [&str; 4] = ["mail", "news", "web", "wiki"];

/// Returns a node's name. Node 1 is `a`, and node 27 is `aa`.
pub(super) fn node_name(number: u8) -> String {
    let (first, last) = (((number - 1) / 26).checked_sub(1), (number - 1) % 26);
    let letters = first.into_iter().chain([last]);
    letters.map(|index| char::from(b'a' + index)).collect()
}

/// Returns the request that admits a machine as a node.
pub(super) fn admission(number: u8) -> Verb {
    Verb::AdmitNode {
        node: node_name(number),
        fingerprint: fingerprint(number),
        addresses: vec![format!("10.0.0.{number}:3343")],
        replaces: false,
    }
}

/// Builds the database of a cluster with `nodes` nodes and the given groups.
pub(super) fn database(nodes: u8, groups: &[&str], level: Level) -> Database {
    let mut database = Database::new();
    let create = Verb::CreateCluster {
        name: "sim".into(),
        disk: "wwid-1".into(),
        mode: "pr".into(),
        profile: "default".into(),
        node: node_name(1),
        fingerprint: fingerprint(1),
        addresses: vec!["10.0.0.1:3343".into()],
    };
    let mut effects = effects_of(&database, create);
    effects.extend(effects_of(
        &database.with(&effects),
        Verb::RaiseLevel { level },
    ));
    apply_effects(&mut database, effects);
    for node in 2..=nodes {
        apply_verb(&mut database, admission(node));
        let key = Key::of(&["nodes", &node_name(node), "admitted"]);
        let known = key.map(Effect::Delete).into_iter().collect();
        apply_effects(&mut database, known);
    }
    for group in groups {
        let resource = NewResource {
            name: "program".into(),
            kind: "command".into(),
            settings: vec![Setting::new("command", "/bin/serve")],
        };
        let create = Verb::CreateGroup {
            group: (*group).into(),
            settings: Vec::new(),
            resources: vec![resource],
        };
        apply_verb(&mut database, create);
    }
    if level < Level::OLDEST {
        super::migration_runs::lower_level(&mut database, level);
    }
    database
}

/// Creates a group with a file system on the quorum disk.
pub(super) fn add_group_on_quorum_disk(database: &mut Database, group: &str) {
    let resource = NewResource {
        name: "files".into(),
        kind: "filesystem".into(),
        settings: vec![Setting::new("disk", "quorum")],
    };
    let create = Verb::CreateGroup {
        group: group.into(),
        settings: Vec::new(),
        resources: vec![resource],
    };
    apply_verb(database, create);
}

/// Returns the fingerprint of a host's key.
pub(super) fn fingerprint(node: u8) -> String {
    format!("{node:02x}").repeat(32)
}

pub(super) fn apply_verb(database: &mut Database, verb: Verb) {
    let effects = effects_of(database, verb);
    apply_effects(database, effects);
}

fn effects_of(database: &Database, verb: Verb) -> Vec<Effect> {
    let next = Position {
        epoch: Epoch(1),
        place: database.position().place + 1,
    };
    Change::from(verb)
        .validate_with_node_limit(database, &Facts::default(), next, u8::MAX.into())
        .expect("a cluster can be made")
}

pub(super) fn apply_effects(database: &mut Database, effects: Vec<Effect>) {
    let previous = database.position();
    let transaction = Transaction {
        cluster: CLUSTER,
        position: Position {
            epoch: Epoch(1),
            place: previous.place + 1,
        },
        previous,
        at_ms: 0,
        owner: NodeNumber(1),
        who: "sim".into(),
        reason: String::new(),
        request: None,
        what: if previous == Position::START {
            TransactionPayload::Epoch { mark: 1, effects }
        } else {
            TransactionPayload::Change(effects)
        },
    };
    database
        .follow(&transaction)
        .expect("each follows the one before");
}
