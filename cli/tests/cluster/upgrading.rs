//! Protocol levels and `cluster upgrade`. The labs `upgrade.*` run the same scenarios with a
//! released binary.

use crate::fixtures::upgrading::{old_cluster, versions};
use crate::world::until;
use quorum_core::level::Level;
use serde_json::Value;

#[test]
fn the_upgrade_needs_consent_and_restarts_no_group() {
    let world = old_cluster();
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let fingerprint = || world.text("b", "config get nodes/a/fingerprint");
    let before = fingerprint();
    let status = until("a healthy cluster", || {
        let status = world.run("b", &["status"]);
        (status.code == 0).then_some(status.document)
    });
    assert_eq!(status["versions"]["upgrade_pending"], true);
    let check = world.run("b", &["cluster", "check"]).document.to_string();
    assert!(check.contains("qctl cluster upgrade"), "{check}");

    let upgrade = ["cluster", "upgrade", "--yes"];
    world
        .run("b", &upgrade[..2])
        .refused(107, "cannot be undone");
    world.run("b", &["cluster", "upgrade", "--dry-run"]).done();
    let by_hand = ["config", "set", "cluster/level=2"];
    world
        .run("b", &by_hand)
        .refused(107, "cannot be set directly");
    assert_eq!(versions(&world, "a")["level"], Level::OLDEST.number());

    assert_eq!(world.run("b", &upgrade).done()["changed"], true);
    let raised = format!("raised the cluster's protocol level to {}", Level::NEWEST);
    world.wait_for_event("a", &raised);
    assert_eq!(versions(&world, "a"), Value::Null);
    assert_eq!(fingerprint(), before);
    world.join("c", "c", &world.invite("b", &[])).done();
    assert_eq!(world.wait_for_active_instance("web"), instance);
}
