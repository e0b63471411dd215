//! Power fencing under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_power_devices;

/// `POWER_SEEDS=FROM..END` selects other seeds.
#[test]
fn hung_hosts_and_faulty_devices_cause_no_late_write() {
    let range = seeds::selected("POWER_SEEDS", 0..12);
    let reached = seeds::check(range, run_with_power_devices);
    for case in ["hung host switched off", "switched on", "no response"] {
        assert!(
            reached.contains(format!("power: {case}").as_str()),
            "{case}"
        );
    }
}
