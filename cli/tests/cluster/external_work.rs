//! Agents whose work runs outside their group. The agent `Xen` is real, and `xl.sh` imitates Xen.

use crate::fixtures::configuring::apply;
use crate::world::{World, until};
use std::fs;
use std::path::Path;
use std::process::Command;

#[test]
fn kernel_server_is_accepted_only_with_power_fencing() {
    let world = World::cluster(&["a"]);
    let file = |proof: &str| {
        format!(
            "[groups.files]\nwanted = false\nproof = '{proof}'\n\
             [groups.files.resources.nfs]\nkind = 'ocf:heartbeat:nfsserver'\n"
        )
    };
    let refused = apply(&world, "a", file("watchdog"), &["--yes"]);
    assert_ne!(refused.code, 0);
    assert!(refused.document.to_string().contains("proof=power"));
    let applied = apply(&world, "a", file("power"), &["--yes"]).done();
    assert!(
        applied.to_string().contains("nfsserver is experimental"),
        "{applied}"
    );
    let run = |line: &str| world.run_line("a", line);
    run("group set files proof=auto").refused(107, "files.nfs works outside its group");
    run("group create more --ocf heartbeat:nfsserver").refused(107, "the kernel would run");
}

/// Creates a cluster that runs the domain `mail` on its last node, if the agent is installed.
fn cluster_with_domain(hosts: &[&str]) -> Option<World> {
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/Xen").exists() {
        test_support::skip("it needs the package resource-agents");
        return None;
    }
    let world = World::cluster(hosts);
    fs::write(world.file("xl"), include_str!("../fixtures/xl.sh")).unwrap();
    for host in hosts {
        // Another process writes the program, so that running it cannot fail with ETXTBSY.
        let paths = [world.file("xl"), world.file(host).join("bin/xl")];
        let installed = Command::new("install").arg("-D").args(paths).status();
        assert!(installed.unwrap().success());
    }
    fs::write(world.file("mail.cfg"), "name = 'mail'\n").unwrap();
    let file = format!(
        "[groups.mail]\nproof = 'lease'\nonly = ['{}']\n[groups.mail.resources.guest]\n\
         kind = 'ocf:heartbeat:Xen'\nparameters.xmfile = '{}'\n",
        hosts.last().unwrap(),
        world.file("mail.cfg").display()
    );
    apply(&world, "a", &file, &["--yes"]).done();
    until("the guest to be online without a warning", || {
        let shown = world.run_line("a", "resource show mail.guest").done();
        let guest = &shown["resources"][0];
        (guest["state"] == "online" && guest["why"].is_null()).then_some(())
    });
    Some(world)
}

fn wait_for_domain(world: &World, host: &str, state: &str) {
    until(&format!("the domain to be {state} on {host}"), || {
        let found = match fs::read_to_string(world.file(host).join("domain")).as_deref() {
            Ok("0\n") => "running",
            Ok(_) => "paused",
            Err(_) => "absent",
        };
        (found == state).then_some(())
    });
}

/// Waits for a pause. The monitor also destroys the domain if a busy machine is slow to pause it.
fn wait_for_pause(world: &World, host: &str) {
    until("the domain to be paused", || {
        let commands = fs::read_to_string(world.file(host).join("xl.log")).ok()?;
        let last = commands.lines().rfind(|command| *command != "destroy")?;
        (last == "pause").then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn xen_domain_is_paused_without_a_lease_and_runs_again_with_one() {
    let Some(world) = cluster_with_domain(&["a"]) else {
        return;
    };
    world.kill_service("a");
    wait_for_pause(&world, "a");
    let _service = world.serve("a");
    wait_for_domain(&world, "a", "running");
}

#[test]
#[ignore = "slow"]
fn adding_a_xen_domain_warns_that_it_is_experimental() {
    let Some(world) = cluster_with_domain(&["a"]) else {
        return;
    };
    let run = |line: &str| world.run_line("a", line).done();
    run("group stop mail");
    let added = run("resource add mail.second ocf:heartbeat:Xen xmfile=/etc/xen/second.cfg");
    assert!(
        added["remarks"].to_string().contains("Xen is experimental"),
        "{added}"
    );
}

#[test]
#[ignore = "slow"]
fn xen_domain_never_resumes_after_a_failover() {
    let Some(world) = cluster_with_domain(&["a", "b"]) else {
        return;
    };
    world.run_line("a", "group set mail only=").done();
    let check = world.run_line("a", "cluster check").document.to_string();
    assert!(check.contains("mail has unfenced storage"), "{check}");
    world.kill_service("b");
    wait_for_pause(&world, "b");
    wait_for_domain(&world, "a", "running");
    fs::write(world.file("b/xl.log"), "").unwrap();
    let _service = world.serve("b");
    wait_for_domain(&world, "b", "absent");
    let commands = fs::read_to_string(world.file("b/xl.log")).unwrap();
    assert!(!commands.contains("unpause"), "{commands}");
}
