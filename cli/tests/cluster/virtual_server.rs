//! A virtual server: an address and a command that move together.
//!
//! Each test re-executes itself as root in a network namespace, which all its nodes share.

use crate::fixtures::virtual_server::{has_address, make_network};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};

#[test]
fn an_address_moves_with_its_group() {
    run_in_namespace("virtual_server::an_address_moves_with_its_group", || {
        shell("mount -t tmpfs tmpfs /run");
        make_network();
        let world = World::cluster(&["a", "b"]);
        let run = |args: &[&str]| world.run("a", args);
        let notes = world.file("notes");
        let script = format!("echo $QCTL_NODE >>{}; exec sleep 1000", notes.display());
        let create = [
            "group",
            "create",
            "web",
            "--address",
            "10.9.0.50/24",
            "--prefer",
            "a",
        ];
        let created = run(&[&create[..], &["--", "sh", "-c", &script]].concat()).done();
        assert_eq!(created["result"], "web is online on a");
        assert!(has_address());
        let until_starts = |count| {
            until("the command's note", || {
                (std::fs::read_to_string(&notes).ok()?.lines().count() >= count).then_some(())
            });
        };
        until_starts(1);

        let moved = run(&["group", "move", "web", "b"]).done();
        assert_eq!(moved["result"], "web is online on b");
        assert!(has_address());
        until_starts(2);
        assert_eq!(std::fs::read_to_string(&notes).unwrap(), "a\nb\n");

        // If the address is deleted, the cluster restores it and the command keeps running.
        run(&["resource", "set", "web.address", "looks_alive_s=1"]).done();
        run(&["group", "restart", "web"]).done();
        until_starts(3);
        shell("ip address delete 10.9.0.50/32 dev lan");
        until("the address to come back", || has_address().then_some(()));

        run(&["group", "stop", "web"]).done();
        assert!(!has_address());
        assert_eq!(std::fs::read_to_string(&notes).unwrap(), "a\nb\nb\n");
        assert_eq!(shell("ls -A /run"), "", "written outside QCTL_HOST_FILES");
    });
}
