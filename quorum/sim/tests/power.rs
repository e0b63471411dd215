//! Power fencing in whole clusters. Its scripts are in `testscripts/power`.

use crate::whole::run_script;
use crate::worlds::read_script;
use quorum_core::power::{Guard, Guards, Method};
use quorum_sim::cluster::script::Script;

/// Returns the script that needs `guard`, and what it prints only without the guard.
const fn damage_without(guard: Guard) -> (&'static str, &'static str) {
    const LATE_WRITE: &str = "writes to the unfenced storage";
    const LATE_OFF: &str = "an off hits 2";
    match guard {
        Guard::RequestIsDurableFirst => ("off_waits_for_a_durable_request", "without a request"),
        Guard::OpenRequestBlocksLease => ("a_late_off_hits_an_idle_node", LATE_OFF),
        Guard::RequestOutlastsAgents => ("a_request_stays_open_after_success", LATE_OFF),
        Guard::ResultMatchesRun => ("an_old_result_confirms_nothing", LATE_WRITE),
        Guard::FencedOwnerFencesNobody => ("a_fenced_owner_fences_nobody", "a: down\nb: down"),
        Guard::NoResponseIsNoProof => ("a_dead_device_proves_nothing", LATE_WRITE),
        Guard::OffIsVerified => ("a_stuck_device_proves_nothing", LATE_WRITE),
        Guard::AbandonedAgentIsKilled => ("an_agent_ends_when_its_node_returns", LATE_OFF),
        Guard::HeartbeatsGetTime => ("a_network_that_heals_switches_nothing_off", "b: down"),
        Guard::HeartbeatsRefuteDevice => ("a_test_detects_a_wrong_plug", "b is off"),
    }
}

#[test]
fn each_guard_prevents_damage() {
    let unnoticed = Guard::ALL.iter().filter_map(|guard| {
        let (name, damage) = damage_without(*guard);
        let written = read_script("power", name);
        let script = Script::with(Default::default()).with_power_guards(Guards::all_but(*guard));
        let output = run_script(script, &written).unwrap_or_else(|error| error);
        let is_noticed = output.contains(damage) && !written.contains(damage);
        (!is_noticed).then(|| format!("without {guard:?}:\n{output}\n"))
    });
    let unnoticed: String = unnoticed.collect();
    assert!(unnoticed.is_empty(), "{unnoticed}");
}

#[test]
fn a_stored_method_keeps_blanks_and_backslashes() {
    let words = ["fence_x", r"plug=my --and vm\", r"username=dom\ann", "z="].map(str::to_owned);
    let method = Method::parse(&words).unwrap();
    assert_eq!(method.devices[0].parameters["plug"], r"my --and vm\");
    assert_eq!(method.to_string().parse(), Ok(method));
}
