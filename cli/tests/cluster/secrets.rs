//! Secrets: copying among nodes, and delivery to resources.

use crate::fixtures::secrets::{files_with, set, wait_for_only_value};
use crate::fixtures::witness::{join_witness, two_nodes};
use crate::world::until;

#[test]
#[ignore = "slow"]
fn value_reaches_no_log_witness_or_output() {
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    world
        .run_with_token("a", &["secret", "set", "db", "--dry-run"], "hunter-0")
        .done();
    set(&world, "a", "db", "hunter-1").done();
    let expected = ["a", "b"].map(|host| wait_for_only_value(&world, host, "hunter-1"));
    until("the witness to have the change", || {
        files_with(&world.file("c"), "secrets/db/version").pop()
    });
    let mut found = files_with(&world.file(""), "hunter-");
    found.sort();
    assert_eq!(found, expected);
    for line in [
        "status",
        "events",
        "config list",
        "config export",
        "secret list",
    ] {
        assert!(!world.text("a", line).contains("hunter"), "{line}");
    }
    assert!(
        world
            .text("a", "config export")
            .contains("Not in this file: secrets")
    );
}
