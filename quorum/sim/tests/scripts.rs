//! Runs the scripted worlds. Each script is named after the behaviour that it tests.

use crate::{whole, worlds};
use quorum_core::arbitration::Guards;
use std::path::Path;

fn run(path: &Path) {
    let is_in = |directory| {
        path.parent()
            .is_some_and(|parent| parent.ends_with(directory))
    };
    if is_in("copies") {
        let mut script = quorum_sim::copies::script::Script::default();
        return goldenscript::run(&mut script, path).expect("the script runs as written");
    }
    if is_in("databases") {
        let mut script = quorum_sim::cluster::DatabaseScript::default();
        return goldenscript::run(&mut script, path).expect("the script runs as written");
    }
    let written = std::fs::read_to_string(path).expect("the script is there");
    let is_cluster = [
        "absence",
        "cluster",
        "giving_way",
        "migration",
        "node",
        "power",
        "profile",
        "recovery",
        "tolerance",
        "roll",
        "star",
    ]
    .into_iter()
    .any(is_in);
    let has_guest = is_in("guests");
    let actual = if has_guest {
        let played =
            goldenscript::generate(&mut quorum_sim::cluster::GuestScript::default(), &written);
        played.map_err(|why| why.to_string())
    } else if is_cluster {
        whole::run_cluster_script(quorum_core::node::Guards::default(), &written)
    } else {
        worlds::run_world_script(Guards::ALL_ON, &written)
    };
    let actual = actual.unwrap_or_else(|why| panic!("{}: {why}", path.display()));
    if std::env::var_os("UPDATE_GOLDENFILES").is_some_and(|one| one == "1") {
        std::fs::write(path, actual).expect("the script is written");
        return;
    }
    assert_eq!(actual, written, "{}", path.display());
}

test_each_file::test_each_path! { in "./quorum/sim/testscripts" => run }

/// A script can be loaded by the name that the tables use.
#[test]
fn scripts_are_found_by_their_names() {
    assert!(!worlds::read_script("guards", "a_copy_of_a_node_that_is_alive_is_refused").is_empty());
}
