//! Tests of services that consist of more than one unit and its processes, or that systemd manages
//! in a special way.

use super::on_host::{
    HEARTBEAT_UNIT, adopt_service, install_unit, is_frozen, read_command_log, read_heartbeats,
    service_resource, shared_path, start, systemctl, wait_for_heartbeat,
};
use quorum_resources::kinds::handed_on::detect_on_this_node;
use quorum_resources::kinds::unit::{release, stop_stray_service};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use test_support::wait_until;

fn is_active(unit: &str) -> bool {
    systemctl(&["is-active", unit]) == "active"
}

fn kill(process: &str) {
    let killed = Command::new("kill").args(["-KILL", process]).status();
    assert!(killed.unwrap().success());
}

/// An umbrella unit as in PostgreSQL's packages: it does nothing itself, and each database has its
/// own unit.
const UMBRELLA_UNIT: &str = "[Service]\n\
    Type=oneshot\n\
    RemainAfterExit=yes\n\
    ExecStart=true\n\
    ExecStop=/bin/sh -c 'echo stop >>SHARED/commands'\n\
    [Install]\n\
    WantedBy=multi-user.target\n";
const SUBORDINATE_UNIT: &str = "[Unit]\n\
    PartOf=whole.service\n\
    Before=whole.service\n\
    [Service]\n\
    ExecStart=/bin/sh -c 'trap \"sleep 0.5; echo ended >>SHARED/commands; exit\" TERM; \
        while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn member_units_of_a_service_are_watched_and_frozen() {
    fs::create_dir_all("/etc/systemd/system/whole.service.wants").unwrap();
    install_unit("part@.service", SUBORDINATE_UNIT);
    let wanted = "/etc/systemd/system/whole.service.wants/part@1.service";
    std::os::unix::fs::symlink("/etc/systemd/system/part@.service", wanted).unwrap();
    install_unit("whole.service", UMBRELLA_UNIT);
    systemctl(&["enable", "--now", "whole"]);
    wait_for_heartbeat();
    adopt_service("whole").unwrap();
    let process = systemctl(&["show", "-P", "MainPID", "part@1"]);
    assert_ne!(process, "0", "it was left alone");

    let mut service = service_resource("whole");
    start(&mut *service);
    // Create a separate resource object for the same service, as the monitor does.
    let mut in_monitor = service_resource("whole");
    for _ in 0..2 {
        in_monitor.silence().unwrap();
        assert!(is_frozen());
        in_monitor.restore().unwrap();
        wait_for_heartbeat();
    }
    assert_eq!(
        read_heartbeats().last(),
        Some(&process),
        "it is the same process"
    );

    kill(&process);
    wait_until("its end is noticed", || service.check(false).is_err());
    wait_until("it has failed", || {
        systemctl(&["is-active", "part@1"]) == "failed"
    });
    let why = service.check(false).unwrap_err().to_string();
    assert!(
        why.starts_with("part@1.service is failed (signal)"),
        "{why}"
    );
    start(&mut *service);
    wait_for_heartbeat();

    // The stop is complete only when the member unit has stopped.
    service.stop(&mut |_| {}).unwrap();
    assert!(
        read_command_log().ends_with("ended\n"),
        "{}",
        read_command_log()
    );
    let ended = read_command_log();
    systemctl(&["start", "part@1"]);
    assert!(!is_active("part@1"), "where its group is not");

    // Once the node is no longer allowed to run the service, none of the service's commands may
    // execute. This holds even for a unit with no process of its own.
    start(&mut *service);
    wait_for_heartbeat();
    in_monitor.silence().unwrap();
    in_monitor.clear().unwrap();
    assert_eq!(read_command_log(), ended);
    wait_until("the whole has ended", || !is_active("whole"));
    assert!(is_frozen());
    start(&mut *service);
    wait_for_heartbeat();
    service.stop(&mut |_| {}).unwrap();

    // A broken member unit is reported even though the other members are running. A member whose
    // start condition is not met is ignored.
    let links = "/etc/systemd/system/whole.service.wants";
    for (unit, text) in [
        (
            "broken",
            "[Unit]\nPartOf=whole.service\n[Service]\nType=oneshot\nExecStart=false\n",
        ),
        (
            "idle",
            "[Unit]\nPartOf=whole.service\nConditionPathExists=/nowhere\n[Service]\nExecStart=sleep 9\n",
        ),
    ] {
        install_unit(&format!("{unit}.service"), text);
        let file = format!("/etc/systemd/system/{unit}.service");
        std::os::unix::fs::symlink(file, format!("{links}/{unit}.service")).unwrap();
    }
    systemctl(&["daemon-reload"]);
    start(&mut *service);
    wait_for_heartbeat();
    service.check(true).unwrap();
    let remark = service.remark().unwrap();
    assert!(
        remark.starts_with("broken.service did not start"),
        "{remark}"
    );
    fs::remove_file(wanted).unwrap();
    systemctl(&["daemon-reload"]);
    service.stop(&mut |_| {}).unwrap();
    let mut reported = Vec::new();
    let why = service.start(&mut |words| reported.push(words.to_owned()));
    assert!(
        why.unwrap_err()
            .0
            .starts_with("broken.service did not start")
    );
    service.clear().unwrap();
    release("whole").unwrap();
    systemctl(&["start", "part@1"]);
    wait_for_heartbeat();
}

/// A service that starts two scopes: it waits for one, and detaches the other.
const UNIT_WITH_SCOPES: &str = "[Service]\n\
    ExecStart=/bin/sh -c 'systemd-run --scope --quiet SHARED/beat one & \
        (setsid systemd-run --scope --quiet SHARED/beat two &) ; wait'\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn scopes_of_a_service_are_frozen_with_it() {
    let beat = shared_path("beat");
    let script = format!(
        "#!/bin/sh\nwhile :; do echo $1 >>{}; sleep 0.005; done\n",
        shared_path("beats").display()
    );
    fs::write(&beat, script).unwrap();
    Command::new("chmod").arg("+x").arg(&beat).status().unwrap();
    install_unit("scoped.service", UNIT_WITH_SCOPES);
    // An unrelated scope must be left alone.
    let other = ["--scope", "--quiet", "--unit=other", "sleep", "1000"];
    let mut other = Command::new("systemd-run").args(other).spawn().unwrap();

    let mut service = service_resource("scoped");
    start(&mut *service);
    let both_beat = || {
        let before = read_heartbeats().len();
        wait_until("both beat", || {
            let new = read_heartbeats().split_off(before);
            ["one", "two"]
                .iter()
                .all(|one| new.iter().any(|it| it == one))
        });
    };
    both_beat();
    service.check(true).unwrap();
    let mut in_monitor = service_resource("scoped");
    for _ in 0..2 {
        in_monitor.silence().unwrap();
        assert!(is_frozen());
        in_monitor.restore().unwrap();
        both_beat();
    }
    service.stop(&mut |_| {}).unwrap();
    assert!(is_frozen());
    start(&mut *service);
    both_beat();
    // The worker runs this check every few seconds.
    service.check(false).unwrap();
    in_monitor.silence().unwrap();
    let before = read_heartbeats().len();
    in_monitor.clear().unwrap();
    assert_eq!(read_heartbeats().len(), before);
    assert!(is_active("other.scope"));
    other.kill().unwrap();
    other.wait().unwrap();
}

/// A service that gets its listening socket from systemd.
const SOCKET_ACTIVATED_UNIT: &str = "[Service]\n\
    ExecStart=/bin/sh -c '[ \"$LISTEN_FDS\" = 1 ] || exit 3; while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn socket_activated_service_listens_only_where_its_group_runs() {
    install_unit("asked.service", SOCKET_ACTIVATED_UNIT);
    let socket = "[Socket]\nListenStream=/run/asked\n[Install]\nWantedBy=sockets.target\n";
    install_unit("asked.socket", socket);
    systemctl(&["enable", "--now", "asked.socket"]);
    let reported = "asked.socket no longer starts at boot; the cluster now starts it";
    assert_eq!(adopt_service("asked").unwrap(), [reported]);
    assert_eq!(systemctl(&["is-enabled", "asked.socket"]), "disabled");
    stop_stray_service("asked", &mut |_| {}).unwrap();
    systemctl(&["start", "asked.socket"]);
    assert!(
        !is_active("asked.socket"),
        "nobody listens without its group"
    );

    let mut service = service_resource("asked");
    for _ in 0..2 {
        start(&mut *service);
        wait_for_heartbeat();
        service.check(true).unwrap();
        assert!(is_active("asked.socket"));
        service.stop(&mut |_| {}).unwrap();
        assert!(!is_active("asked.socket"));
    }
    // The service keeps running without its socket, which must fail the check.
    start(&mut *service);
    systemctl(&["stop", "asked.socket"]);
    let why = service.check(false).unwrap_err().to_string();
    assert!(why.starts_with("asked.socket is inactive"), "{why}");
    start(&mut *service);
    service.check(false).unwrap();
    service_resource("asked").clear().unwrap();
    wait_until("its socket is gone, too", || !is_active("asked.socket"));
    release("asked").unwrap();
}

/// An init script whose stop only sends a signal, after which the daemon takes a moment to exit.
const SCRIPT: &str = "#!/bin/sh\n\
    ### BEGIN INIT INFO\n\
    # Provides: oldd\n\
    # Required-Start: $remote_fs\n\
    # Required-Stop: $remote_fs\n\
    # Default-Start: 2 3 4 5\n\
    # Default-Stop: 0 1 6\n\
    # Short-Description: an old daemon\n\
    ### END INIT INFO\n\
    case $1 in\n\
    start) start-stop-daemon --start --background --make-pidfile --pidfile /run/oldd.pid --exec /usr/bin/perl -- -e \
    '$SIG{TERM} = sub { select undef, undef, undef, 0.3; exit }; sleep 1000';;\n\
    stop) start-stop-daemon --stop --pidfile /run/oldd.pid;;\n\
    esac\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn a_service_that_is_only_an_init_script_becomes_a_resource() {
    if !Path::new("/lib/systemd/system-generators/systemd-sysv-generator").exists() {
        return test_support::skip("it needs systemd-sysv-generator");
    }
    fs::write("/etc/init.d/oldd", SCRIPT).unwrap();
    let chmod = ["+x", "/etc/init.d/oldd"];
    Command::new("chmod").args(chmod).status().unwrap();
    let enabled = Command::new("update-rc.d")
        .args(["oldd", "defaults"])
        .status();
    assert!(enabled.unwrap().success());
    systemctl(&["daemon-reload"]);
    let reported = "oldd.service no longer starts at boot; the cluster now starts it";
    assert_eq!(adopt_service("oldd").unwrap(), [reported]);
    assert_eq!(adopt_service("oldd").unwrap(), [""; 0]);
    let mut service = service_resource("oldd");
    start(&mut *service);
    service.check(true).unwrap();
    let process = fs::read_to_string("/run/oldd.pid").unwrap();
    kill(process.trim());
    wait_until("its end is noticed", || service.check(false).is_err());
    // systemd considers the service started until a forced cleanup of the resource.
    service.clear().unwrap();
    start(&mut *service);
    service.check(false).unwrap();
    service.stop(&mut |_| {}).unwrap();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn a_package_does_not_start_an_adopted_service() {
    if !Path::new("/usr/sbin/invoke-rc.d").exists() {
        return test_support::skip("it needs Debian's invoke-rc.d");
    }
    let succeeds = |line: &str| {
        let status = Command::new("sh").args(["-ec", line]).status();
        status.unwrap().success()
    };
    fs::write("/etc/init.d/oldd", SCRIPT).unwrap();
    // `invoke-rc.d` takes a unit without this section for enabled.
    let unit = "[Service]\nExecStart=/bin/sleep 1000\n[Install]\nWantedBy=multi-user.target\n";
    install_unit("oldd.service", unit);
    assert!(succeeds(
        "rm -f /usr/sbin/policy-rc.d; chmod +x /etc/init.d/oldd; update-rc.d oldd defaults"
    ));
    adopt_service("oldd").unwrap();
    // What the script of a package runs after an upgrade.
    assert!(succeeds(
        "update-rc.d oldd defaults; invoke-rc.d oldd start"
    ));
    assert!(!is_active("oldd"));
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn systemd_never_restarts_an_adopted_service() {
    let ends = "[Service]\n\
        ExecStart=/bin/sh -c 'echo begins >>SHARED/commands; until [ -e SHARED/end ]; do sleep 0.01; done; exit 3'\n\
        RestartForceExitStatus=3\nRestartSec=0\n";
    install_unit("ends.service", ends);
    let mut service = service_resource("ends");
    start(&mut *service);
    fs::write(shared_path("end"), "").unwrap();
    wait_until("its end is noticed", || service.check(false).is_err());
    assert_eq!(systemctl(&["show", "-P", "NRestarts", "ends"]), "0");
    assert_eq!(read_command_log(), "begins\n");

    // A oneshot service counts as online even after its commands have finished.
    let once = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo once >>SHARED/commands'\n";
    install_unit("once.service", once);
    let mut service = service_resource("once");
    start(&mut *service);
    service.check(true).unwrap();
    assert_eq!(read_command_log(), "begins\nonce\n");
    service.stop(&mut |_| {}).unwrap();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_keeps_running_while_systemd_is_unreachable() {
    install_unit("beats.service", HEARTBEAT_UNIT);
    let mut service = service_resource("beats");
    start(&mut *service);
    wait_for_heartbeat();
    let process = systemctl(&["show", "-P", "MainPID", "beats"]);
    systemctl(&["restart", "dbus"]);
    for thorough in [false, true, false] {
        service.check(thorough).unwrap();
    }
    let bus = ["dbus.socket", "dbus.service"];
    let away = || drop(systemctl(&["stop", bus[0], bus[1]]));
    away();
    for thorough in [false, true, false] {
        service.check(thorough).unwrap();
    }
    // During a rolling update, every node is asked whether it could run the service.
    service.fits().unwrap();
    wait_for_heartbeat();
    assert_eq!(
        read_heartbeats().last(),
        Some(&process),
        "it is the same process"
    );

    // While D-Bus is down, health checks look at the service's processes instead, and a start has
    // to wait.
    kill(&process);
    wait_until("its end is noticed", || service.check(false).is_err());
    let starter = std::thread::spawn(|| service_resource("beats").start(&mut |_| {}));
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert!(!starter.is_finished());
    systemctl(&["start", bus[0]]);
    starter.join().unwrap().unwrap();
    wait_for_heartbeat();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_starts_after_a_forced_cleanup_that_systemd_has_missed() {
    // Like an init script, this unit stays active when its processes end.
    let unit = "[Service]\n\
        Type=forking\nRemainAfterExit=yes\nGuessMainPID=no\n\
        ExecStart=/bin/sh -c 'echo start >>SHARED/commands; sleep 1000 &'\n\
        ExecStop=/bin/sh -c 'echo stop >>SHARED/commands'\n";
    install_unit("remains.service", unit);
    let mut service = service_resource("remains");
    start(&mut *service);
    systemctl(&["stop", "dbus.socket", "dbus.service"]);
    service.clear().unwrap();
    systemctl(&["start", "dbus.socket"]);
    assert!(is_active("remains"));

    start(&mut *service);
    service.check(true).unwrap();
    assert_eq!(read_command_log(), "start\nstart\n");
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn sap_instance_with_a_unit_must_be_run_as_that_service() {
    let instance = "HA1_D07_sapha1".to_owned();
    let parameters = BTreeMap::from([("InstanceName".to_owned(), instance)]);
    let handed_on = || detect_on_this_node("ocf:heartbeat:SAPInstance", &parameters);
    assert_eq!(handed_on(), None, "the agent itself starts it");
    install_unit("SAPHA1_07.service", "[Service]\nExecStart=sleep 1000\n");
    let instead = handed_on().unwrap().instead;
    assert!(instead.contains("--service SAPHA1_07"), "{instead}");
}
