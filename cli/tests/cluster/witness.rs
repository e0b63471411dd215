//! Clusters without a shared disk: nodes a and b each host a quorum disk, and c is the witness.

use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::world::{until, use_default_profile};

#[test]
#[ignore = "slow"]
fn two_nodes_and_a_witness_survive_the_loss_of_each_and_a_restored_file() {
    // This test waits for several leases.
    use_default_profile();
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    world.create_workload("a", "web").done();
    let all = ["a", "b", "c"];
    wait_for_voters(&world, "a", &all);
    let file = world.file("c/state/witness/quorum-disk");
    let backup = std::fs::read(&file).unwrap();

    world.kill_host("c");
    world.run("a", &["config", "set", "apps/c=1"]).done();
    until("the lost witness to be reported", || {
        let status = world.run("b", &["status"]).document;
        let is_lost = status["disks"]["may_fail"] == 0;
        is_lost.then_some(())
    });
    let witness = world.watch("c", &["witness", "serve"]);
    wait_for_voters(&world, "b", &all);

    // The witness comes back with its disk file from before the change above, and must receive the
    // whole log again.
    drop(witness);
    until("the lost witness to be reported", || {
        let status = world.run("b", &["status"]).document;
        (status["disks"]["may_fail"] == 0).then_some(())
    });
    std::fs::write(&file, backup).unwrap();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    let log = std::fs::read_to_string(world.file("c/state/witness/service.log")).unwrap();
    assert!(log.contains("the disk was emptied"), "{log}");
    wait_for_voters(&world, "b", &all);

    for (lost, left) in [("a", "b"), ("b", "a")] {
        world.kill_host(lost);
        let key = format!("apps/{lost}=1");
        world.run(left, &["config", "set", &key]).done();
        until("the group to run on the survivor", || {
            world
                .wait_for_active_instance("web")
                .starts_with(left)
                .then_some(())
        });
        world.run(lost, &["cluster", "start"]).done();
        wait_for_voters(&world, left, &all);
        until("the disk of the returned node to be written", || {
            let status = world.run(lost, &["status"]);
            (status.code == 0).then_some(())
        });
    }
    let kept = world
        .run("b", &["config", "list", "apps"])
        .done()
        .to_string();
    for key in ["apps/a", "apps/b", "apps/c"] {
        assert!(kept.contains(key), "{kept}");
    }
    let mut instances = world.instances("web");
    let runs = instances.len();
    instances.sort();
    instances.dedup();
    assert_eq!(instances.len(), runs, "two instances ran at the same time");

    world.run("a", &["witness", "remove", "c"]).done();
    wait_for_voters(&world, "a", &["a"]);
}
