//! A reservation must exclude other hosts. SCSI-2 is used only on request, and GOOD from its
//! RESERVE counts only if a second nexus is refused.

use super::world::World;
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;

#[test]
fn a_disk_with_only_scsi2_is_refused_unless_that_mode_is_named() {
    const ONLY_SCSI2: &str = "--fault=PR-IN: sense 05/20/00; PR-OUT: sense 05/20/00";
    retry_if_late(|| {
        let world = World::new();
        for option in ["--again", "--mode=auto"] {
            let mut qctl = world.start(1, &[ONLY_SCSI2, option], &["sh", "-c", "exit 7"]);
            let (code, printed) = qctl.wait_for_exit();
            assert_eq!(code, Some(9), "{printed}");
            assert!(printed.contains("--mode scsi2"), "{printed}");
        }
        let mut qctl = world.start(1, &[ONLY_SCSI2, "--mode=scsi2"], &["sh", "-c", "exit 7"]);
        assert_eq!(qctl.wait_for_exit().0, Some(7));
    });
}

#[test]
fn nothing_runs_on_a_disk_that_ignores_reserve() {
    retry_if_late(|| {
        let world = World::new();
        let ran = world.file("ran");
        let options = ["--wait", "--mode=scsi2", "--fault=RESERVE: lie"];
        let (code, printed) = world
            .start(1, &options, &["touch", ran.to_str().unwrap()])
            .wait_for_exit();
        test_support::assert_safe!(!ran.exists(), "the command ran");
        assert!(code == Some(9) && printed.contains("witness"), "{printed}");
    });
}

#[test]
fn one_admitted_probe_or_a_failing_probe_only_delays_the_owner() {
    for (fault, warns) in [
        ("--fault=at 1 RESERVE: lie", false),
        ("--fault=READ: sense 03/11/00", true),
    ] {
        retry_if_late(|| {
            let world = World::new();
            let mut qctl = world.start(1, &["--mode=scsi2", fault], &[]);
            qctl.until("trouble");
            qctl.until("owner");
            qctl.signal(Signal::SIGTERM);
            let printed = std::io::read_to_string(qctl.process.stderr.take().unwrap()).unwrap();
            assert_eq!(printed.contains("it is not proven"), warns, "{printed}");
        });
    }
}

#[test]
fn a_standby_refuses_a_disk_that_takes_its_writes() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let options = ["--again", "--fault=WRITE: lie; opcode 89: lie"];
        let (code, printed) = world.start(2, &options, &["true"]).wait_for_exit();
        assert_eq!(code, Some(9), "{printed}");
        assert!(printed.contains("accepts this host's writes"), "{printed}");
    });
}
