//! Disaster recovery, in which the operator chooses the authoritative replica.

use crate::world::World;

#[test]
fn recovery_on_another_disk_requires_confirmation() {
    let world = World::cluster(&["a"]);
    world.kill_host("a");
    let new = world.serve_another_disk("new");
    let recover = |flags: &[&str]| {
        let recover = ["cluster", "recover", "--disk", &new.disk];
        world.run("a", &[&recover[..], flags].concat())
    };
    let refused = recover(&[]);
    refused.refused(107, "the same services would run twice");
    let plan = recover(&["--dry-run"]).done();
    assert_eq!(plan["found"], serde_json::json!([]), "nothing was written");
    let token = plan["token"].as_str().unwrap();
    assert_eq!(refused.document["token"], token);
    recover(&["--yes", "--if", token]).done();
}
