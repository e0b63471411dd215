//! Tests of the type `timer` that run on the test host.

use super::on_host::{
    install_unit, is_frozen, read_command_log, read_heartbeats, silence_without_threads, start,
    systemctl, wait_for_heartbeat,
};
use quorum_resources::kinds::unit::{TimerUnits, release, stop_stray_service};
use quorum_resources::kinds::{Kind, Place, last_run_s, open};
use std::fs::{self, File};
use std::time::{Duration, SystemTime};
use test_support::wait_until;

const SHORT_JOB: &str =
    "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo $$$$ >>SHARED/beats'\n";
const ENDLESS_JOB: &str = "[Service]\nType=oneshot\n\
    ExecStart=/bin/sh -c 'while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n\
    ExecStopPost=/bin/sh -c 'echo stop-post >>SHARED/commands'\n";
const OFTEN: &str = "OnActiveSec=10ms\nOnUnitInactiveSec=50ms";

fn install_timer(schedule: &str) {
    let text = format!("[Timer]\nAccuracySec=1ms\n{schedule}\n[Install]\nWantedBy=timers.target\n");
    install_unit("report.timer", &text);
}

fn place() -> Place {
    let mut place = Place::of_resource("alpha", "a", "web", "report", "timer");
    place
        .parameters
        .insert("unit".into(), "report.timer".into());
    place
}

fn units() -> TimerUnits {
    TimerUnits::of(&place().parameters).unwrap()
}

fn started_timer(schedule: &str, job: &str) -> Box<dyn Kind> {
    install_unit("report.service", job);
    install_timer(schedule);
    let mut timer = open(place()).unwrap();
    start(&mut *timer);
    timer
}

fn property(unit: &str, name: &str) -> String {
    systemctl(&["show", "-P", name, unit])
}

fn wait_for_refused_run() {
    wait_until("systemd refuses a run", || {
        property("report", "AssertTimestampMonotonic") != "0"
            && property("report", "AssertResult") == "no"
    });
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn timer_runs_only_with_its_group() {
    install_unit("report.service", ENDLESS_JOB);
    install_timer(OFTEN);
    systemctl(&["enable", "--now", "report.timer"]);
    wait_for_heartbeat();
    assert!(units().inspect().unwrap()[0].starts_with("report.timer no longer starts at boot"));

    units().adopt("web", &mut |_| {}).unwrap();
    stop_stray_service("report", &mut |_| {}).unwrap();
    assert_eq!(systemctl(&["is-enabled", "report.timer"]), "disabled");
    assert_eq!(property("report", "MainPID"), "0");
    install_unit("report.service", SHORT_JOB);
    let before = read_heartbeats();
    systemctl(&["start", "report.timer", "report.service"]);
    assert_eq!(property("report.timer", "ActiveState"), "inactive");
    assert_eq!(read_heartbeats(), before);

    let mut timer = started_timer(OFTEN, SHORT_JOB);
    for _ in 0..3 {
        timer.check(true).unwrap();
        wait_for_heartbeat();
        timer.silence().unwrap();
        assert!(is_frozen());
        timer.restore().unwrap();
    }
    // A removed resource may be released before its worker stops it.
    release("report").unwrap();
    timer.stop(&mut |_| {}).unwrap();
    assert_eq!(property("report.timer", "ActiveState"), "inactive");
    systemctl(&["start", "report.timer"]);
    wait_for_heartbeat();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn running_job_freezes_and_stops_with_its_group() {
    let mut timer = started_timer(OFTEN, ENDLESS_JOB);
    let mut monitor = open(place()).unwrap();
    wait_for_heartbeat();
    let process = property("report", "MainPID");
    monitor.silence().unwrap();
    assert!(is_frozen());
    monitor.restore().unwrap();
    wait_for_heartbeat();
    assert_eq!(read_heartbeats().last(), Some(&process));

    timer.stop(&mut |_| {}).unwrap();
    assert_eq!(
        systemctl(&["is-active", "report.timer", "report"]),
        "inactive\ninactive"
    );
    assert_eq!(read_command_log(), "stop-post\n");

    start(&mut *timer);
    wait_for_heartbeat();
    monitor.silence().unwrap();
    let before = read_heartbeats();
    open(place()).unwrap().clear().unwrap();
    wait_until("both have stopped", || {
        systemctl(&["is-active", "report.timer", "report"]) == "inactive\nfailed"
    });
    assert_eq!(
        (read_heartbeats(), read_command_log()),
        (before, "stop-post\n".into())
    );
    start(&mut *timer);
    wait_for_heartbeat();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn run_that_is_due_during_a_freeze_follows_the_thaw() {
    let mut timer = started_timer("OnActiveSec=1h", SHORT_JOB);
    timer.silence().unwrap();
    install_timer("OnActiveSec=1s");
    wait_for_refused_run();
    assert_eq!(read_heartbeats().len(), 0);
    timer.restore().unwrap();
    for _ in 0..3 {
        timer.check(false).unwrap();
        wait_until("the run is over", || property("report", "Job").is_empty());
        assert_eq!(read_heartbeats().len(), 1);
    }
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn job_admitted_just_before_a_freeze_is_frozen() {
    assert_late_job_is_frozen(|timer| timer.silence().unwrap());
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn late_job_is_frozen_without_a_new_thread() {
    assert_late_job_is_frozen(silence_without_threads);
}

fn assert_late_job_is_frozen(silence: fn(&mut dyn Kind)) {
    // Without the assertion, systemd acts as if it had tested it before the freeze.
    fs::create_dir("/etc/systemd/system/report.service.d").unwrap();
    install_unit("report.service.d/zzz.conf", "[Unit]\nAssertPathExists=\n");
    let mut timer = started_timer("OnActiveSec=1h", ENDLESS_JOB);
    silence(&mut *timer);
    systemctl(&["start", "--no-block", "report"]);
    wait_until("the job has started", || {
        property("report", "ActiveState") != "inactive"
    });
    wait_until("the job is frozen", is_frozen);
    assert!(is_frozen());
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn persistent_timer_runs_only_what_the_cluster_has_missed() {
    const SCHEDULE: &str = "OnCalendar=*-06-15 03:17\nPersistent=yes";
    fs::create_dir_all("/var/lib/systemd/timers").unwrap();
    let stamp = File::create("/var/lib/systemd/timers/stamp-report.timer").unwrap();
    stamp
        .set_modified(SystemTime::now() - Duration::from_hours(24 * 400))
        .unwrap();
    let mut timer = started_timer(SCHEDULE, SHORT_JOB);
    assert!(is_frozen() && read_heartbeats().is_empty());
    timer.stop(&mut |_| {}).unwrap();

    // The cluster's record counts, whatever this node's stamp says.
    let now_s = last_run_s("report.timer").unwrap();
    let start_with_record = |at_s| {
        let stamp = File::create("/var/lib/systemd/timers/stamp-report.timer").unwrap();
        stamp
            .set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1))
            .unwrap();
        let mut place = place();
        place.last_run_s = Some(at_s);
        let mut timer = open(place).unwrap();
        start(&mut *timer);
        timer
    };
    let mut timer = start_with_record(now_s);
    assert!(is_frozen() && read_heartbeats().is_empty());
    timer.stop(&mut |_| {}).unwrap();
    let _timer = start_with_record(now_s - 400 * 24 * 3600);
    wait_until("the missed run", || read_heartbeats().len() == 1);
    assert!(last_run_s("report.timer").unwrap() >= now_s);
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn timer_must_name_its_service_and_outlives_a_failed_run() {
    let objection = || open(place()).unwrap().fits().unwrap_err().0;
    assert!(objection().starts_with("report.timer does not exist"));
    install_timer("OnActiveSec=10ms\nUnit=multi-user.target");
    assert!(objection().contains("cannot freeze"));
    install_unit("backup.service", "[Service]\nExecStart=/bin/false\n");
    install_timer("OnActiveSec=10ms\nUnit=backup.service\nRemainAfterElapse=no");
    assert!(objection().ends_with("service=backup.service"));

    let mut place = place();
    place.parameters.insert("service".into(), "backup".into());
    let mut timer = open(place).unwrap();
    start(&mut *timer);
    wait_until("the failure is shown", || {
        timer.check(false).unwrap();
        timer
            .remark()
            .is_some_and(|text| text.starts_with("the last run failed (exit-code)"))
    });
    systemctl(&["stop", "report.timer"]);
    assert!(
        timer
            .check(false)
            .unwrap_err()
            .0
            .starts_with("report.timer is inactive")
    );
}
