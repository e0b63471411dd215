//! Memory settings, and the guest features that need no libvirt. `tests/labs/rows/guests` runs
//! real guests.

use crate::fixtures::configuring::apply;
use crate::world::{World, until};
use quorum_resources::kinds::vm::Definition;

#[test]
fn status_and_the_plan_say_whether_the_loss_of_a_node_can_be_absorbed() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run("a", &line.split(' ').collect::<Vec<_>>());
    run("node set a memory=4GiB").done();
    run("node set b memory=1GiB").done();
    run("group create big --memory 2GiB -- sleep 1000").done();
    let room = &run("node show a").done()["nodes"][0]["room"];
    assert_eq!(room["memory_mib"], 4096);
    assert_eq!(room["memory_taken_mib"], 2048);
    run("group move big b").refused(107, "1 GiB of memory free, 2 GiB needed");
    assert_eq!(run("plan node-fails a").done()["absorbed"], false);
    assert_eq!(run("status").code, 36);

    run("node set b memory=2048").done();
    until("b to have room", || {
        (run("plan node-fails a").done()["absorbed"] == true).then_some(())
    });
}

#[test]
fn a_guest_that_no_node_could_run_is_refused_and_leaves_no_group() {
    let world = World::cluster(&["a"]);
    let (file, image) = (world.file("web.xml"), world.file("missing.img"));
    let definition = format!(
        "<domain type='qemu'><name>qctl-test</name><memory>65536</memory>\
         <devices><disk><driver cache='none'/><source file='{}'/></disk></devices></domain>",
        image.display()
    );
    std::fs::write(&file, definition).unwrap();
    let create = ["group", "create", "web", "--vm", file.to_str().unwrap()];
    world.run("a", &create).refused(1, "--fence none");
    let unfenced = [&create[..], &["--fence", "none"]].concat();
    world
        .run("a", &unfenced)
        .refused(107, "no node can run this resource");
    let groups = world.run("a", &["group", "list"]).done();
    assert_eq!(groups["groups"].as_array().map(Vec::len), Some(0));
}

#[test]
fn a_configuration_file_cannot_give_one_image_to_two_guests() {
    let world = World::cluster(&["a"]);
    let image = world.file("web.img");
    let group = |name: &str| {
        let definition = format!(
            "<domain type='qemu'><name>{name}</name><memory>65536</memory><devices>\
             <disk><driver cache='none'/><source file='{}'/></disk></devices></domain>",
            image.display()
        );
        let parameters = Definition::parse(&definition).unwrap().parameters();
        let mut table =
            format!("[groups.{name}.resources.vm]\nkind = 'vm'\nparameters.fence = 'none'\n");
        for (name, value) in parameters {
            table += &format!("parameters.{name} = {value:?}\n");
        }
        table
    };
    apply(&world, "a", group("web") + &group("clone"), &["--yes"])
        .refused(107, "web.img belongs to the group");
}
