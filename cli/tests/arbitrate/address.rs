//! `--address`, on two hosts in network namespaces. The test itself is their client.

use super::world::{RunningProcess, World, depose_owner, until};
use crate::lateness::{retry_if_late, retry_timing_option};
use crate::namespace::{run_in_namespace, shell};
use crate::running::until_safe;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::descendants;
use std::fs::File;
use std::process::{Command, Stdio};
use test_support::assert_safe;

const IP: &str = "10.0.0.50";

/// Runs `scenario` with the hosts `h1` and `h2` on a bridge.
fn on_two_hosts(test: &str, scenario: impl Fn(&World)) {
    run_in_namespace(&format!("arbitrate::address::{test}"), || {
        shell(
            "mount -t tmpfs run /run
             ip link add lan up type bridge
             ip address add 10.0.0.100/24 dev lan",
        );
        retry_if_late(|| {
            shell(
                "ip -all netns delete
                 for n in 1 2; do
                     ip link delete port$n 2>/dev/null || true
                     ip netns add h$n
                     ip link add port$n up master lan type veth peer eth0 netns h$n
                     ip -n h$n link set eth0 address 02:00:00:00:00:0$n up
                     ip -n h$n address add 10.0.0.$n/24 dev eth0
                     ip -n h$n address add fd00::$n/64 dev eth0 nodad
                 done",
            );
            let is_up = |host| shell(&format!("ip -n h{host} link show eth0")).contains("state UP");
            until("the links", || (is_up(1) && is_up(2)).then_some(()));
            scenario(&World::new());
        });
    });
}

fn start(world: &World, host: u8, options: &[&str]) -> RunningProcess {
    start_with(world, host, &format!("{IP}/24"), options)
}

/// The command fails unless the address is there when it starts.
fn start_with(world: &World, host: u8, address: &str, options: &[&str]) -> RunningProcess {
    let ip = address.split_once('/').unwrap().0;
    let mut qctl = Command::new("ip");
    qctl.args(["netns", "exec", &format!("h{host}")])
        .args([env!("CARGO_BIN_EXE_qctl"), "--json", "arbitrate"])
        .args([format!("--node={host}"), format!("--address={address}")])
        .args(options)
        .args(retry_timing_option(options))
        .arg("--host-files")
        .arg(world.file(&format!("h{host}")))
        .args([world.disk(host).as_str(), "--", "sh", "-c"])
        .arg(format!("ip address | grep -q ' {ip}/' && exec sleep 600"))
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    RunningProcess::spawn(qctl)
}

fn has(host: u8, ip: &str) -> bool {
    shell(&format!("ip -n h{host} address")).contains(&format!(" {ip}/"))
}

#[test]
fn address_moves_however_the_term_ends() {
    on_two_hosts("address_moves_however_the_term_ends", |_| {
        for (signal, option) in [
            (Signal::SIGTERM, "--wait"),
            (Signal::SIGUSR2, "--again"),
            (Signal::SIGKILL, "--wait"),
            (Signal::SIGSTOP, "--wait"),
            (Signal::SIGSTOP, "--freeze-for=60s"),
        ] {
            let world = World::new();
            let mut first = start(&world, 1, &[option]);
            first.until("command-started");
            let mut second = start(&world, 2, &["--wait"]);
            second.until("lost");
            assert_safe!(has(1, IP) && !has(2, IP), "{signal}");
            shell(&format!(
                "ip neighbour replace {IP} dev lan lladdr 02:00:00:00:00:01 nud stale"
            ));

            first.signal(signal);
            second.until("command-started");
            assert_safe!(has(2, IP) && !has(1, IP), "{signal} {option}");
            until("the announcement", || {
                let known = shell(&format!("ip neighbour show {IP}"));
                known.contains("02:00:00:00:00:02").then_some(())
            });
            if signal == Signal::SIGSTOP {
                first.signal(Signal::SIGCONT);
                first.assert_exits_as_lost();
                assert_safe!(!has(1, IP), "{option}");
            }
            second.signal(Signal::SIGTERM);
            assert_eq!(second.wait_for_exit().0, Some(143));
            assert_safe!(!has(2, IP), "after a clean stop");
        }
    });
}

#[test]
fn address_is_silent_while_frozen_and_goes_with_the_disk() {
    on_two_hosts(
        "address_is_silent_while_frozen_and_goes_with_the_disk",
        |world| {
            let mut owner = start_with(world, 1, "fd00::50/64", &["--freeze-for=60s"]);
            owner.until("command-started");
            // Every command to an emulated disk waits for this lock.
            let pause = File::open(world.file("disk")).unwrap();
            pause.lock().unwrap();
            owner.until("command-frozen");
            assert_safe!(!has(1, "fd00::50"), "while frozen");
            drop(pause);
            owner.until("command-thawed");
            assert!(has(1, "fd00::50"));
            depose_owner(world);
            owner.assert_exits_as_lost();
            assert_safe!(!has(1, "fd00::50"), "after the loss");
        },
    );
}

#[test]
fn address_that_outlives_the_guard_is_never_doubled() {
    on_two_hosts(
        "address_that_outlives_the_guard_is_never_doubled",
        |world| {
            let mut first = start(world, 1, &[]);
            first.until("command-started");
            first.signal(Signal::SIGSTOP);
            let all: Vec<Pid> = descendants(first.pid()).into_iter().collect();
            all.iter()
                .for_each(|pid| kill(*pid, Signal::SIGKILL).unwrap_or_default());
            first.signal(Signal::SIGKILL);
            first.wait_for_exit();

            let (code, printed) = start(world, 2, &["--wait"]).wait_for_exit();
            assert_safe!(!has(2, IP), "{printed}");
            assert_eq!(code, Some(107), "{printed}");
            assert!(printed.contains("in use by 02:00:00:00:00:01"), "{printed}");
            assert_eq!(start(world, 1, &["--clean-up"]).wait_for_exit().0, Some(0));
            assert!(!has(1, IP));
            let mut second = start(world, 2, &["--wait"]);
            second.until("command-started");
            second.signal(Signal::SIGKILL);
            until_safe("the guard to remove the address", || !has(2, IP));
        },
    );
}

#[test]
fn own_or_unreachable_address_is_refused_before_the_disk_is_touched() {
    on_two_hosts(
        "own_or_unreachable_address_is_refused_before_the_disk_is_touched",
        |world| {
            shell("ip -n h1 address add 10.0.0.9/32 dev eth0");
            for (address, why) in [
                ("10.0.0.9/24", "own address"),
                ("10.9.0.1/24", "--interface"),
            ] {
                let (code, printed) = start_with(world, 1, address, &[]).wait_for_exit();
                assert_eq!(code, Some(107), "{printed}");
                assert!(printed.contains(why), "{printed}");
            }
            assert!(has(1, "10.0.0.9") && !world.file("disk").exists());
        },
    );
}

#[test]
fn lost_link_is_reported_by_a_standby_and_moves_an_owners_service() {
    on_two_hosts(
        "lost_link_is_reported_by_a_standby_and_moves_an_owners_service",
        |world| {
            let mut first = start(world, 1, &[]);
            first.until("command-started");
            let mut second = start(world, 2, &["--wait"]);
            second.until("lost");
            for (state, would_fail) in [("down", true), ("up", false)] {
                shell(&format!("ip link set port2 {state}"));
                let report = second.until("rehearsal");
                assert_eq!(report["step"], "address");
                assert_eq!(report["would_fail"], would_fail);
            }
            shell("ip link set port1 down");
            assert_eq!(first.wait_for_exit().0, Some(36));
            second.until("command-started");
            assert_safe!(has(2, IP) && !has(1, IP), "after the move");
        },
    );
}

#[test]
fn clients_learn_of_a_new_mac_and_of_a_link_that_returns() {
    on_two_hosts(
        "clients_learn_of_a_new_mac_and_of_a_link_that_returns",
        |world| {
            shell("ip address add 10.9.0.100/24 dev lan");
            let mut owner = start_with(world, 1, "10.9.0.50/24", &["--interface=eth0"]);
            owner.until("command-started");
            for change in [
                "address 02:00:00:00:00:aa",
                "down; sleep 0.2; ip -n h1 link set eth0 up",
            ] {
                shell(&format!(
                    "ip neighbour replace 10.9.0.50 dev lan lladdr 02:00:00:00:00:99 nud stale
                 ip -n h1 link set eth0 {change}"
                ));
                until("the announcement and the route", || {
                    let known = shell("ip neighbour show 10.9.0.50; ip -n h1 route");
                    (known.contains("02:00:00:00:00:aa") && known.contains("10.9.0.0/24"))
                        .then_some(())
                });
            }
        },
    );
}

#[test]
#[ignore = "slow"]
fn owner_reports_a_rival_and_gives_up_without_its_own_network() {
    on_two_hosts(
        "owner_reports_a_rival_and_gives_up_without_its_own_network",
        |world| {
            let mut owner = start(world, 1, &[]);
            owner.until("command-started");
            // A claim during the first two seconds would be that of a previous holder.
            shell(&format!(
                "sleep 3; ip -n h2 address add {IP}/32 dev eth0
             ip netns exec h2 sysctl -qw net.ipv4.conf.eth0.arp_notify=1
             ip -n h2 link set eth0 address 02:00:00:00:00:22
             ip -n h1 address delete 10.0.0.1/24 dev eth0"
            ));
            let (code, printed) = owner.wait_for_exit();
            assert_eq!(code, Some(36), "{printed}");
            assert!(printed.contains("has lost its own address"), "{printed}");
            let events = format!("{:?}", owner.seen);
            assert!(
                events.contains("02:00:00:00:00:22 is also using"),
                "{events}"
            );
        },
    );
}
