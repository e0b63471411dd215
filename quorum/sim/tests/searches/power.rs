//! Power fencing under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_power_devices;

#[test]
fn hung_hosts_and_faulty_devices_cause_no_late_write() {
    let range = test_support::seeds(0..12);
    let reached = seeds::check(range, run_with_power_devices);
    for case in ["hung host switched off", "switched on", "no response"] {
        assert!(
            reached.contains(format!("power: {case}").as_str()),
            "{case}"
        );
    }
}
