//! For each probe, a cluster that uses it and a way to make it hang.

use crate::fixtures::configuring::apply;
use crate::fixtures::{replicating, volumes};
use crate::namespace::shell;
use crate::world::World;
use quorum_core::conditions::Probe;
use quorum_resources::kinds::vm::Definition;
use std::fs;
use std::path::Path;

#[derive(Clone, Copy)]
pub(super) enum Hang {
    /// The thread with this host and name is frozen.
    Thread(&'static str, &'static str),
    /// A program blocks while the file `hang` exists. `rerun` makes the probe due.
    Program { rerun: fn(&World) },
    /// Node c cannot send anything but heartbeats to a restarted b.
    Sender,
}

/// Returns `None` if this machine lacks something for the probe.
pub(super) fn create(probe: Probe) -> Option<(World, Hang)> {
    const WEB: &str = "group create web -- sleep 1000";
    let on_a = |thread| Hang::Thread("a", thread);
    Some(match probe {
        Probe::StateDirectory => (single(&[]), on_a("state-directory")),
        Probe::Certificate => (single(&["access open"]), on_a("qctl-https")),
        Probe::Interfaces => (single(&[]), on_a("interfaces")),
        Probe::References => {
            shell("ip address add 10.9.1.1/32 dev lo");
            let lines = [
                "network add lan 10.9.0.0/24",
                "network set lan reference=10.9.1.1",
            ];
            (single(&lines), on_a("references"))
        }
        Probe::PacketSize => (World::cluster(&["a", "b"]), on_a("packet-size")),
        Probe::QuorumDisk => (
            World::cluster(&["a", "b"]),
            Hang::Thread("b", "quorum-disk"),
        ),
        Probe::QuorumPaths => (single(&[]), on_a("disk-paths")),
        Probe::DataPaths => (volumes::create()?, on_a("data paths")),
        Probe::DataDisks => (volumes::create()?, on_a("data disks")),
        Probe::HostRules => (volumes::create()?, on_a("host-rules")),
        Probe::Mounts => {
            let lines = [
                WEB,
                "group stop web",
                "group set web unfenced_storage=DIR/share",
            ];
            (single(&lines), on_a("mounts"))
        }
        Probe::OpenFiles => (single(&[WEB]), on_a("open-files")),
        Probe::Watchdog => (crate::fixtures::watchdog::single_node(), on_a("watchdog")),
        Probe::Power => (
            with_power_device(),
            Hang::Program {
                rerun: set_password,
            },
        ),
        Probe::Monitors => (single(&[]), on_a("monitors")),
        Probe::Guests => (with_guest(), on_a("guests")),
        Probe::PeerReport => (World::cluster(&["a", "b", "c"]), Hang::Sender),
        Probe::Copy => {
            let world = World::cluster(&["a", "b"]);
            run(&world, "group create db --prefer a -- sleep 1000");
            replicating::add_replicated_resource(&world, replicating::MOCK_MIRROR_SCRIPT);
            (world, Hang::Thread("b", "copies"))
        }
        Probe::FollowedFiles => {
            let world = single(&[WEB]);
            fs::create_dir(world.file("etc")).unwrap();
            run(&world, "resource follow web.service DIR/etc");
            (world, on_a("followed"))
        }
        Probe::Stray => (with_xen_domain()?, Hang::Program { rerun: |_| () }),
        Probe::HealthCheck => {
            let line = "group create web --check /bin/true -- sleep 1000";
            (single(&[line]), on_a("health-checks"))
        }
        Probe::Prerequisites => (single(&[]), on_a("fitness")),
    })
}

/// Runs a command on a. `DIR/` stands for the test's directory.
fn run(world: &World, line: &str) {
    let line = line.replace("DIR/", world.file("").to_str().unwrap());
    world.run_line("a", &line).done();
}

fn single(lines: &[&str]) -> World {
    let world = World::cluster(&["a"]);
    for line in lines {
        run(&world, line);
    }
    world
}

/// Installs a script that first waits while the file `hang` exists.
fn install(world: &World, host: &str, name: &str, script: &str) {
    let (bin, hang) = (world.file(host).join("bin"), world.file("hang"));
    let script = format!(
        "#!/bin/sh\nwhile [ -e {} ]; do sleep 1; done\n{script}",
        hang.display()
    );
    fs::create_dir_all(&bin).unwrap();
    test_support::write_script(&bin.join(name), &script);
}

/// Only a new value brings the next check forward. A hanging agent never reads it.
fn set_password(world: &World) {
    let value = if world.file("hang").exists() {
        "unread"
    } else {
        "right-horse"
    };
    world
        .run_with_token("a", &["secret", "set", "bmc"], value)
        .done();
}

fn with_power_device() -> World {
    let world = World::cluster(&["a", "b"]);
    for host in ["a", "b"] {
        install(
            &world,
            host,
            "fence_file",
            include_str!("../../fixtures/fence_file.sh"),
        );
    }
    fs::write(world.file("plug"), "on\n").unwrap();
    set_password(&world);
    run(
        &world,
        "node power add b --trust fence_file plug=DIR/plug password=secret:bmc",
    );
    world
}

fn with_guest() -> World {
    let world = single(&[]);
    let xml = "<domain type='qemu'><name>qctl-hung</name><memory>65536</memory><devices/></domain>";
    let mut file =
        "[groups.vm]\nwanted = false\n[groups.vm.resources.vm]\nkind = 'vm'\n".to_owned();
    for (name, value) in Definition::parse(xml).unwrap().parameters() {
        file += &format!("parameters.{name} = {value:?}\n");
    }
    apply(&world, "a", file, &["--yes"]).done();
    world
}

fn with_xen_domain() -> Option<World> {
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/Xen").exists() {
        test_support::skip("it needs the package resource-agents");
        return None;
    }
    let world = single(&[]);
    install(&world, "a", "xl", include_str!("../../fixtures/xl.sh"));
    fs::write(world.file("mail.cfg"), "name = 'mail'\n").unwrap();
    let file = format!(
        "[groups.mail]\nproof = 'lease'\nwanted = false\n[groups.mail.resources.guest]\n\
         kind = 'ocf:heartbeat:Xen'\nis_alive_s = 1\n\
         parameters = {{ xmfile = '{}', monitor-timeout = '600' }}\n",
        world.file("mail.cfg").display()
    );
    apply(&world, "a", file, &["--yes"]).done();
    Some(world)
}
