//! What groups, checks and alerts inherit from the shell that started their node.

use crate::world::{World, until};
use nix::sys::signal::{Signal, kill};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// The bits of the two signals that the C library reserves.
const RESERVED_SIGNALS: u64 = 0b11 << 31;

#[test]
#[ignore = "slow"]
fn children_inherit_no_signal_umask_or_descriptor() {
    let world = World::cluster(&["a"]);
    world.kill_host("a");
    let (probe, stray) = (world.file("probe"), world.file("stray"));
    // A shell changes its own signals while it waits, so a child's are read.
    let script = "#!/bin/sh\n\
        { cat /proc/self/status; ls -l /proc/self/fd; } >\"$0.$$\"; mv \"$0.$$\" \"$0.${1:-alert}\"\n";
    // Another test's child could inherit a file that this process has open for writing.
    let mut write = Command::new("sh");
    write
        .args(["-c", r#"printf %s "$1" >"$0""#])
        .arg(&probe)
        .arg(script);
    assert!(write.status().unwrap().success());
    fs::set_permissions(&probe, PermissionsExt::from_mode(0o755)).unwrap();
    let mut shell = Command::new("sh")
        .args([
            "-c",
            r#"trap '' HUP QUIT USR1 40; umask 077; exec "$0" serve 7>"$1""#,
        ])
        .arg(env!("CARGO_BIN_EXE_qctl"))
        .arg(&stray)
        .env("QCTL_HOST_FILES", world.file("a"))
        .env("QCTL_INITIATOR", "iqn.2026-01.test:a")
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let service = until("the service", || world.service("a"));
    kill(service, Signal::SIGHUP).unwrap();

    let (run, probe) = (
        |line: &str| world.run_line("a", line).done(),
        probe.display(),
    );
    run(&format!(
        "group create web --check '{probe} check' -- sh -c '{probe} group; exec sleep 600'"
    ));
    run(&format!("alert set probe program={probe}"));
    run("alert test probe");
    for child in ["group", "check", "alert"] {
        let found = until(child, || {
            fs::read_to_string(format!("{probe}.{child}")).ok()
        });
        let field = |name: &str| {
            found
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
                .trim()
        };
        for signals in ["SigIgn:", "SigBlk:"] {
            let bits = u64::from_str_radix(field(signals), 16).unwrap();
            assert_eq!(bits & !RESERVED_SIGNALS, 0, "{signals} of the {child}");
        }
        assert_eq!(field("Umask:"), "0022", "{child}");
        assert!(!found.contains(stray.to_str().unwrap()), "{child}: {found}");
    }
    assert_eq!(world.service("a"), Some(service), "it still ignores SIGHUP");
    world.kill_host("a");
    shell.wait().unwrap();
}
