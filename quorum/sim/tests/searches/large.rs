//! Clusters of more than five nodes. All times are simulated.

use quorum_core::node::Guards;
use quorum_sim::cluster::{Growth, HealthyCluster, Scaling, run_large};
use std::time::Duration;

/// `qctl sim cluster --large` simulates larger clusters.
#[test]
fn random_faults_and_rack_losses_violate_no_property() {
    for seed in test_support::seeds(0..3) {
        let report = run_large(seed, 8, Guards::default(), true);
        let (violations, timeline) = (report.violations, report.timeline.join("\n"));
        assert!(
            violations.is_empty(),
            "{timeline}\nseed {seed}: {violations:?}"
        );
    }
}

#[test]
fn the_smallest_cluster_can_be_measured() {
    let scaling = Scaling::of(2).unwrap();
    assert_eq!(scaling.idle.member, scaling.idle.owner);
    assert_eq!(scaling.freezes, 0);
}

#[test]
fn a_move_sends_no_more_bytes_among_many_groups() {
    let [few, many] = [6, 60].map(|groups| {
        let mut cluster = HealthyCluster::start(6, groups).unwrap();
        let moves = |cluster: &mut HealthyCluster| {
            cluster.move_group_to(5)?;
            cluster.move_group_to(6)?;
            cluster.run(Duration::from_millis(100))
        };
        cluster.count_bytes(moves).unwrap()
    });
    assert!(
        many < few * 3 / 2,
        "{many} bytes, and {few} among few groups"
    );
}

/// Cuts the power of `nodes`, and checks the failover's duration, messages and side effects.
fn assert_fails_over(cluster: &mut HealthyCluster, nodes: &[u8]) {
    let cost = cluster.lose(nodes).expect("the groups fail over");
    assert!(cost.took < Duration::from_secs(3), "{nodes:?}: {cost:?}");
    assert!(cost.messages < 64 * 24, "{nodes:?}: {cost:?}");
    assert_eq!(cluster.freezes(), 0, "{nodes:?}");
}

#[test]
fn sixty_four_nodes_idle_cheaply_and_survive_losses_without_a_pause() {
    let mut cluster = HealthyCluster::start(64, 64).unwrap();
    let idle = cluster.idle_packets().unwrap();
    assert!(idle.member <= 25 && idle.owner <= 63 * 21, "{idle:?}");

    assert_fails_over(&mut cluster, &[40]);
    let rack = cluster.rack_of(64);
    assert_fails_over(&mut cluster, &rack);
    let owner = cluster.owner().unwrap();
    assert_fails_over(&mut cluster, &[owner]);
    let owner = cluster.owner().unwrap();
    let rack = cluster.rack_of(owner);
    assert_fails_over(&mut cluster, &rack);
}

#[test]
fn nothing_freezes_when_a_node_is_off_and_the_disk_pauses() {
    let mut cluster = HealthyCluster::start(12, 12).unwrap();
    cluster.lose(&[7]).unwrap();
    // The node is marked absent after a minute, and the mark takes effect after another.
    cluster.run(Duration::from_secs(130)).unwrap();
    cluster.pause_disk(Duration::from_secs(20)).unwrap();
    cluster.run(Duration::from_secs(5)).unwrap();
    cluster.move_group_to(12).unwrap();
    assert_eq!(cluster.freezes(), 0);
}

#[test]
fn cost_of_a_change_grows_linearly_with_cluster_size() {
    let [small, large] = [4, 16].map(|nodes| Growth::of(nodes).expect("all ends well"));
    assert!(large.update.messages <= small.update.messages * 8);
    assert!(large.update.messages >= small.update.messages);
}
