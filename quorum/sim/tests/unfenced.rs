//! The faults that a watchdog does not cover, but a power device does.

use crate::whole::run_cluster_script;
use quorum_core::node::Guards;

/// Injects `fault` into b, which has both devices and runs a group with this `proof`. Returns what
/// each node runs afterwards, or the violation.
fn fail_over(proof: &str, fault: &str) -> Result<String, String> {
    let script = format!(
        r#"cluster a b
(qctl node power add a "fence_bmc plug=a" "--trust")
(qctl node power add b "fence_bmc plug=b" "--trust")
(qctl node watchdog set a watchdog="emu:/chip" watchdog_trust=yes)
(qctl node watchdog set b watchdog="emu:/chip" watchdog_trust=yes)
(qctl node watchdog found a virtual i6300)
(qctl node watchdog found b virtual i6300)
group mail prefer=b proof={proof} unfenced_storage="/srv/mail"
(run)
{fault}
(run 20s)
who
---
"#
    );
    run_cluster_script(Guards::default(), &script)
}

const FAILED_OVER: &str = "a: owner, mail runs\nb: down\n";

/// This is why a virtual machine's watchdog counts only with `--trust`.
#[test]
fn only_power_covers_a_host_that_is_paused_with_its_clock() {
    let violation = fail_over("watchdog", "host-pauses b").unwrap_err();
    assert!(violation.contains("mail runs on 1 and on 2"), "{violation}");
    let nodes = fail_over("power", "host-pauses b").unwrap();
    assert!(nodes.ends_with(FAILED_OVER), "{nodes}");
}

/// This is why `cluster check` asks for `RebootWatchdogSec=off`. Simulated storage has no gate.
#[test]
fn a_watchdog_covers_a_forced_reboot_only_if_systemd_leaves_it_alone() {
    let violation = fail_over("watchdog", "reboot-hangs b 10m").unwrap_err();
    assert!(
        violation.contains("2 writes to the unfenced storage"),
        "{violation}"
    );
    for (proof, timeout) in [("watchdog", "0s"), ("power", "10m")] {
        let nodes = fail_over(proof, &format!("reboot-hangs b {timeout}")).unwrap();
        assert!(nodes.ends_with(FAILED_OVER), "{nodes}");
    }
}
