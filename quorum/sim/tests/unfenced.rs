//! Tests that no write reaches unfenced storage after its group has started elsewhere, and that the
//! checker notices when a wait is missing or too weak.

use crate::seeds;
use crate::whole::run_cluster_script;
use quorum_core::node::Guards;
use quorum_sim::cluster::UnfencedRun;

const SEEDS: std::ops::Range<u64> = 0..40;
const LEASE_ONLY: UnfencedRun = UnfencedRun {
    is_declared: true,
    has_watchdogs: false,
    has_hung_hosts: false,
};

fn assert_safe(run: UnfencedRun) {
    seeds::check(SEEDS, |seed| run.simulate(seed));
}

fn assert_late_write(run: UnfencedRun) {
    let mut violations = SEEDS.flat_map(|seed| run.simulate(seed).violations);
    let first = violations.next().expect("a seed finds a violation");
    assert!(first.contains("writes to the unfenced storage"), "{first}");
}

#[test]
fn the_lease_wait_covers_the_last_writes_of_a_healthy_kernel() {
    assert_safe(LEASE_ONLY);
}

#[test]
fn watchdogs_reset_hung_hosts_in_time_and_no_others() {
    assert_safe(UnfencedRun {
        has_watchdogs: true,
        has_hung_hosts: true,
        ..LEASE_ONLY
    });
}

#[test]
fn without_a_wait_a_write_arrives_late() {
    assert_late_write(UnfencedRun {
        is_declared: false,
        ..LEASE_ONLY
    });
}

#[test]
fn the_lease_wait_does_not_cover_a_hung_host() {
    assert_late_write(UnfencedRun {
        has_hung_hosts: true,
        ..LEASE_ONLY
    });
}

/// Injects `fault` into b, which has both devices and runs a group with this `proof`. Returns what
/// each node runs afterwards, or the violation.
fn fail_over(proof: &str, fault: &str) -> Result<String, String> {
    let script = format!(
        r#"cluster a b
(qctl node power add a "fence_bmc plug=a")
(qctl node power add b "fence_bmc plug=b")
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
