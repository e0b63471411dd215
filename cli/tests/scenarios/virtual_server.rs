//! A virtual server: an address and a command that move together.
//!
//! Each test re-executes itself as root in a network namespace, which all its nodes share.

use crate::fixtures::virtual_server::{has_address, make_network};
use crate::namespace::{run_in_namespace, shell};
use crate::world::{World, until};
use nix::sys::signal::{Signal, kill};

#[test]
fn a_probe_is_reset_while_its_group_is_frozen_or_stopped() {
    let test = "virtual_server::a_probe_is_reset_while_its_group_is_frozen_or_stopped";
    run_in_namespace(test, || {
        make_network();
        let world = World::cluster(&["a"]);
        let run = |args: &[&str]| world.run("a", args);
        let connect = || std::net::TcpStream::connect("127.0.0.1:61000").map_err(|why| why.kind());
        let is_reset = || connect().is_err_and(|why| why == std::io::ErrorKind::ConnectionRefused);
        world.create_workload("a", "web").done();
        let instance = world.wait_for_active_instance("web");
        run(&["resource", "add", "web.probe", "probe", "port=61000"]).done();
        until("the port to answer", || connect().ok());

        let service = world.service("a").unwrap();
        kill(service, Signal::SIGSTOP).unwrap();
        test_support::wait_until_stopped(service.as_raw());
        until("the port to be reset", || is_reset().then_some(()));
        kill(service, Signal::SIGCONT).unwrap();
        until("the port to answer again", || connect().ok());
        assert_eq!(world.wait_for_active_instance("web"), instance);

        run(&["group", "stop", "web"]).done();
        assert!(is_reset());
    });
}

#[test]
fn what_stood_still_runs_no_more_when_its_address_cannot_come_back() {
    let test = "virtual_server::what_stood_still_runs_no_more_when_its_address_cannot_come_back";
    run_in_namespace(test, || {
        make_network();
        let world = World::cluster(&["a"]);
        let run = |args: &[&str]| world.run("a", args);
        let lines = world.file("lines");
        let script = format!(
            "while :; do echo $$ >>{}; sleep 0.01; done",
            lines.display()
        );
        let create = ["group", "create", "web", "--address", "10.9.0.50/24"];
        run(&[&create[..], &["--", "sh", "-c", &script]].concat()).done();
        let written = || std::fs::read_to_string(&lines).unwrap_or_default();
        until("the command to write", || {
            (written().len() > 100).then_some(())
        });

        // A suspended service does not renew the lease, so the monitor freezes the group and
        // removes the address.
        let service = world.service("a").unwrap();
        kill(service, Signal::SIGSTOP).unwrap();
        test_support::wait_until_stopped(service.as_raw());
        until("the address to go", || (!has_address()).then_some(()));
        let before = written();
        // Assign the address to the host itself.
        shell("ip address add 10.9.0.50/24 dev wire");
        kill(service, Signal::SIGCONT).unwrap();
        let process = before.lines().next().unwrap();
        until("what stood still to be dead", || {
            let there = std::path::Path::new("/proc").join(process).exists();
            (!there).then_some(())
        });
        assert_eq!(written(), before, "old code ran");
        // Wait until the cluster has recorded the failure. Otherwise the record could arrive after
        // the `group start` that should clear the failure.
        world.wait_for_event("a", "web has failed");

        shell("ip address delete 10.9.0.50/24 dev wire");
        run(&["group", "start", "web"]).done();
        assert!(has_address());
        until("the command to write again", || {
            (written().len() > before.len()).then_some(())
        });
        assert!(!written()[before.len()..].contains(process));
    });
}
