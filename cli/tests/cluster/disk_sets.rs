//! Tests clusters with three quorum disks. Any one disk may fail, and the set of disks can change
//! while the cluster runs.

use crate::fixtures::disk_sets::{get_shop_value, set_shop_value, until_owner};
use crate::world::{Target, World};

#[test]
#[ignore = "slow"]
fn a_cluster_begins_on_three_disks_and_starts_again_on_any_two() {
    let world = World::new();
    let [second, third] = ["second", "third"].map(|name| world.serve_another_disk(name));
    let address = format!("--address={}", world.address("a"));
    let profile = &world.profile_option;
    let mut create = vec!["cluster", "create", "alpha", "--name=a", &address, profile];
    for disk in [&world.disk, &second.disk] {
        create.extend(["--disk", disk]);
    }
    world.run("a", &create).refused(107, "1, 3 or 5");
    let twice = [&create[..], &["--disk", &second.disk]].concat();
    world.run("a", &twice).refused(107, "the same disk");
    let (third_name, third_address) = (third.disk.clone(), third.address().to_owned());
    create.extend(["--disk", &third_name]);
    assert_eq!(world.run("a", &create).done()["changed"], true);
    assert_eq!(world.run("a", &create).done()["changed"], false);
    world.join("b", "b", &world.invite("a", &[])).done();
    world.run("a", &["cluster", "check"]).document["findings"]
        .as_array()
        .unwrap()
        .iter()
        .find(|one| one["text"].as_str().unwrap().contains("fail together"))
        .expect("all three are on one host");

    // The third disk misses a change. Later it is one of only two remaining disks.
    drop(third);
    set_shop_value(&world, "b", "open");
    world.kill_host("a");
    world.kill_host("b");
    drop(second);
    let _third = Target::serve(&world.file("third"), &third_address);
    std::fs::remove_file(world.file("b").join("state/database")).unwrap();
    world.run("b", &["cluster", "start"]).done();
    until_owner(&world, "b");
    assert_eq!(get_shop_value(&world, "b"), "open");
}
