//! The tests that run on the test host, whose process 1 is a private systemd.

use quorum_resources::kinds::unit::{adopt, exists, release};
use quorum_resources::kinds::{Kind, Place, unit};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;
use test_support::wait_until;

/// The environment variable that names the directory in which services write.
pub(crate) const SHARED_DIR_ENV: &str = "QUORUM_TEST_SHARED";

/// A service that writes a line every few milliseconds, and that systemd would always restart.
pub(super) const HEARTBEAT_UNIT: &str = "[Service]\n\
    ExecStart=/bin/sh -c 'while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n\
    Restart=always\n\
    RestartSec=0\n\
    [Install]\n\
    WantedBy=multi-user.target\n";

pub(super) fn shared_path(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os(SHARED_DIR_ENV).unwrap()).join(name)
}

pub(super) fn install_unit(unit: &str, text: &str) {
    let text = text.replace("SHARED", shared_path("").to_str().unwrap());
    fs::write(format!("/etc/systemd/system/{unit}"), text).unwrap();
    systemctl(&["daemon-reload"]);
}

pub(super) fn systemctl(arguments: &[&str]) -> String {
    let output = Command::new("systemctl").args(arguments).output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

pub(super) fn service_resource(service: &str) -> Box<dyn Kind> {
    let mut place = Place::default();
    place.group = "web".to_owned();
    place
        .parameters
        .insert("unit".to_owned(), service.to_owned());
    unit::new(place).unwrap()
}

pub(super) fn start(kind: &mut dyn Kind) -> Vec<String> {
    let mut messages = Vec::new();
    kind.start(&mut |words| messages.push(words.to_owned()))
        .unwrap();
    messages
}

/// Adopts the service. Returns the messages for the operator, or the error.
pub(super) fn adopt_service(service: &str) -> Result<Vec<String>, String> {
    let mut messages = Vec::new();
    let done = adopt(service, "web", &mut |words| messages.push(words.to_owned()));
    done.map(|()| messages).map_err(|why| why.to_string())
}

pub(super) fn read_heartbeats() -> Vec<String> {
    let text = fs::read_to_string(shared_path("beats")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

pub(super) fn wait_for_heartbeat() {
    let before = read_heartbeats().len();
    wait_until("it beats", || read_heartbeats().len() > before + 2);
}

/// Returns whether the service is frozen. It counts as frozen if it writes nothing while other
/// processes run repeatedly.
pub(super) fn is_frozen() -> bool {
    let before = read_heartbeats().len();
    for _ in 0..20 {
        Command::new("sleep").arg("0.01").status().unwrap();
    }
    read_heartbeats().len() == before
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn only_the_cluster_starts_an_adopted_service() {
    install_unit("beats@.service", HEARTBEAT_UNIT);
    systemctl(&["enable", "--now", "beats@sales"]);
    assert!(exists("beats@sales").unwrap());
    assert!(!exists("nothing").unwrap());

    let messages = adopt_service("beats@sales").unwrap();
    let expected = "beats@sales.service no longer starts at boot; the cluster now starts it";
    assert_eq!(messages, [expected]);
    assert_eq!(adopt_service("beats@sales").unwrap(), [""; 0]);
    assert_eq!(systemctl(&["is-enabled", "beats@sales"]), "disabled");
    assert_eq!(
        systemctl(&["is-active", "beats@sales"]),
        "active",
        "it was left alone"
    );
    assert_eq!(systemctl(&["show", "-P", "Restart", "beats@sales"]), "no");

    // The service cannot be started on a node that does not run its group.
    systemctl(&["stop", "beats@sales"]);
    systemctl(&["start", "beats@sales"]);
    assert_eq!(systemctl(&["is-active", "beats@sales"]), "inactive");

    let mut service = service_resource("beats@sales");
    let messages = ["systemd is starting beats@sales.service", ""];
    assert_eq!(start(&mut *service), messages, "and that is over");
    service.check(true).unwrap();
    wait_for_heartbeat();

    let process = systemctl(&["show", "-P", "MainPID", "beats@sales"]);
    for _ in 0..2 {
        service.silence().unwrap();
        service.silence().unwrap();
        assert!(is_frozen());
        service.restore().unwrap();
        wait_for_heartbeat();
        assert_eq!(
            read_heartbeats().last(),
            Some(&process),
            "it is the same process"
        );
    }

    // Only the cluster restarts the service.
    Command::new("kill")
        .args(["-KILL", &process])
        .status()
        .unwrap();
    wait_until("its end is noticed", || service.check(false).is_err());
    wait_until("it has failed", || {
        systemctl(&["is-active", "beats@sales"]) == "failed"
    });
    let why = service.check(false).unwrap_err().to_string();
    assert!(
        why.starts_with("beats@sales.service is failed (signal)"),
        "{why}"
    );
    start(&mut *service);
    wait_for_heartbeat();

    service.stop(&mut |_| {}).unwrap();
    service.stop(&mut |_| {}).unwrap();
    assert_eq!(systemctl(&["is-active", "beats@sales"]), "inactive");
    service.clear().unwrap();
    release("beats@sales").unwrap();
    release("beats@sales").unwrap();
    assert_eq!(
        systemctl(&["show", "-P", "Restart", "beats@sales"]),
        "always"
    );
}

/// A unit that defines every kind of command that systemd may run. Each command logs that it ran.
const ALL_COMMANDS_UNIT: &str = "[Service]\n\
    ExecStart=/bin/sh -c 'trap exit TERM; while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n\
    ExecReload=/bin/sh -c 'echo reload >>SHARED/commands'\n\
    ExecStop=/bin/sh -c 'echo stop >>SHARED/commands'\n\
    ExecStopPost=/bin/sh -c 'echo stop-post >>SHARED/commands'\n";

pub(super) fn read_command_log() -> String {
    fs::read_to_string(shared_path("commands")).unwrap_or_default()
}

/// Asserts that systemd still responds, regardless of earlier requests.
fn assert_systemd_responds() {
    let asked = ["10", "systemctl", "is-active", "dbus.socket"];
    let answer = Command::new("timeout").args(asked).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&answer.stdout), "active\n");
}

/// Since version 256, systemd starts a command inside the unit's control group and waits for the
/// command to begin.
#[test]
#[ignore = "another test runs it on a host of its own"]
fn systemd_runs_no_command_for_a_frozen_service_and_waits_for_none() {
    install_unit("beats.service", ALL_COMMANDS_UNIT);
    let mut service = service_resource("beats");
    start(&mut *service);
    wait_for_heartbeat();
    service.silence().unwrap();
    // Reload the service, as logrotate does at night.
    systemctl(&["reload", "--no-block", "beats"]);
    assert!(is_frozen());
    assert_systemd_responds();
    assert_eq!(read_command_log(), "");

    service.restore().unwrap();
    wait_for_heartbeat();
    systemctl(&["reload", "beats"]);
    assert_eq!(read_command_log(), "reload\n", "as ever");

    service.silence().unwrap();
    let before = read_heartbeats().len();
    systemctl(&["stop", "beats"]);
    assert_eq!(systemctl(&["is-active", "beats"]), "failed");
    assert_eq!(
        (read_heartbeats().len(), read_command_log().as_str()),
        (before, "reload\n")
    );

    // A new instance of the service stops cleanly, as long as the node is still allowed to run it.
    start(&mut *service);
    wait_for_heartbeat();
    service.stop(&mut |_| {}).unwrap();
    assert_eq!(read_command_log(), "reload\nstop\nstop-post\n");

    // Forced cleanup skips the stop commands, because this node may no longer run any of the
    // service's commands.
    start(&mut *service);
    wait_for_heartbeat();
    service.clear().unwrap();
    wait_until("it has ended", || {
        systemctl(&["is-active", "beats"]) == "failed"
    });
    assert_eq!(read_command_log(), "reload\nstop\nstop-post\n");
}

/// A unit that starts in two steps. systemd runs the second step once the first has exited, even if
/// the first was killed.
const TWO_STEP_UNIT: &str = "[Service]\n\
    ExecStartPre=-/bin/sh -c 'echo begins >>SHARED/commands; until [ -e SHARED/go-on ]; do sleep 0.01; done'\n\
    ExecStart=/bin/sh -c 'while :; do echo $$$$ >>SHARED/beats; sleep 0.005; done'\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_frozen_during_its_start_never_runs() {
    install_unit("beats.service", TWO_STEP_UNIT);
    let starter = std::thread::spawn(|| service_resource("beats").start(&mut |_| {}));
    wait_until("it begins", || read_command_log() == "begins\n");
    let mut service = service_resource("beats");
    service.silence().unwrap();
    fs::write(shared_path("go-on"), "").unwrap();
    assert!(is_frozen());
    assert_systemd_responds();
    service.clear().unwrap();
    starter.join().unwrap().unwrap_err();
    wait_until("it has ended", || {
        ["inactive", "failed"].contains(&systemctl(&["is-active", "beats"]).as_str())
    });
    assert_eq!(read_heartbeats(), [""; 0]);

    let starter = std::thread::spawn(|| service_resource("beats").start(&mut |_| {}));
    starter.join().unwrap().unwrap();
    wait_for_heartbeat();
}

/// The drop-in file that the first release of qctl wrote. A running service keeps this drop-in when
/// a newer qctl takes over.
const FIRST_DROP_IN: &str = "# Made by qctl while beats.service is a resource of the group web.\n\
    [Unit]\n\
    After=qctl.service\n\
    AssertPathExists=/run/systemd/system/beats.service.d/zz-qctl.may-run\n\
    StartLimitIntervalSec=0\n\
    [Service]\n\
    Restart=no\n\
    WatchdogSec=0\n\
    Environment=QCTL_GROUP=web\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_keeps_running_when_a_newer_program_takes_over() {
    let dir = PathBuf::from("/run/systemd/system/beats.service.d");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("zz-qctl.conf"), FIRST_DROP_IN).unwrap();
    fs::write(dir.join("zz-qctl.may-run"), "").unwrap();
    install_unit("beats.service", ALL_COMMANDS_UNIT);
    systemctl(&["start", "beats"]);
    wait_for_heartbeat();
    let process = systemctl(&["show", "-P", "MainPID", "beats"]);

    let mut service = service_resource("beats");
    for _ in 0..2 {
        assert_eq!(adopt_service("beats").unwrap(), [""; 0]);
        service.check(true).unwrap();
        wait_for_heartbeat();
        service.silence().unwrap();
        systemctl(&["reload", "--no-block", "beats"]);
        assert!(is_frozen());
        assert_systemd_responds();
        service.restore().unwrap();
        wait_for_heartbeat();
    }
    assert_eq!(
        read_heartbeats().last(),
        Some(&process),
        "it is the same process"
    );
    assert_eq!(read_command_log(), "");
    // The worker started by the older version must find its drop-in unchanged.
    let there = fs::read_to_string(dir.join("zz-qctl.conf")).unwrap();
    assert_eq!(there, FIRST_DROP_IN);
}

/// A service that moves itself into a child of the unit's control group, and forks constantly.
const CHILD_CGROUP_UNIT: &str = "[Service]\n\
    Delegate=yes\n\
    ExecStart=/bin/sh -c 'own=/sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)/own; mkdir $own; echo 0 >$own/cgroup.procs; \
        while :; do (echo $$$$ >>SHARED/beats); (sleep 0.002 &); done'\n";

#[test]
#[ignore = "another test runs it on a host of its own"]
fn a_service_that_divides_its_control_group_is_frozen_where_it_is() {
    install_unit("beats.service", CHILD_CGROUP_UNIT);
    let mut service = service_resource("beats");
    start(&mut *service);
    wait_for_heartbeat();
    service.check(false).unwrap();
    let process = systemctl(&["show", "-P", "MainPID", "beats"]);
    let stays = || {
        let places = fs::read_to_string(format!("/proc/{process}/cgroup")).unwrap();
        let own = "0::/system.slice/beats.service/own";
        assert!(places.lines().any(|place| place == own), "{places}");
    };
    stays();
    for _ in 0..3 {
        service.silence().unwrap();
        assert!(is_frozen());
        assert_systemd_responds();
        service.restore().unwrap();
        wait_for_heartbeat();
    }
    stays();
    service.silence().unwrap();
    let before = read_heartbeats().len();
    systemctl(&["stop", "beats"]);
    assert_eq!(read_heartbeats().len(), before);
}

type StopAction = dyn Fn(&mut dyn Kind);

#[test]
#[ignore = "another test runs it on a host of its own"]
fn frozen_service_runs_no_code_however_it_is_stopped() {
    // This service ignores SIGTERM, so it would keep writing during a stop.
    let stubborn = HEARTBEAT_UNIT.replace("'while", "'trap : TERM; while");
    install_unit("beats.service", &stubborn);
    let by_hand = |verb: &'static str| {
        move |_: &mut dyn Kind| {
            systemctl(&[verb, "beats"]);
        }
    };
    let ends: [&StopAction; 5] = [
        &|kind| kind.stop(&mut |_| {}).unwrap(),
        &|kind| kind.clear().unwrap(),
        &by_hand("stop"),
        &by_hand("restart"),
        &by_hand("kill"),
    ];
    for end in ends {
        let mut service = service_resource("beats");
        start(&mut *service);
        wait_for_heartbeat();
        service.silence().unwrap();
        let before = read_heartbeats().len();
        end(&mut *service);
        assert!(is_frozen());
        assert_eq!(read_heartbeats().len(), before);
        service.clear().unwrap();
        wait_until("it has ended", || {
            systemctl(&["is-active", "beats"]) != "active"
        });
    }
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_starts_in_a_cgroup_that_was_left_frozen() {
    install_unit("beats.service", HEARTBEAT_UNIT);
    adopt_service("beats").unwrap();
    let leftover = PathBuf::from("/sys/fs/cgroup/system.slice/beats.service/qctl-group");
    fs::create_dir_all(&leftover).unwrap();
    fs::write(leftover.join("cgroup.freeze"), "1").unwrap();
    let mut service = service_resource("beats");
    start(&mut *service);
    service.check(false).unwrap();
    wait_for_heartbeat();
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn host_shuts_down_while_a_service_is_frozen() {
    install_unit(
        "beats.service",
        &HEARTBEAT_UNIT.replace("'while", "'trap : TERM; while"),
    );
    let other = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n\
        ExecStop=/bin/sh -c 'echo ended in good order >>SHARED/others'\n";
    install_unit("other.service", other);
    systemctl(&["start", "other"]);
    let mut service = service_resource("beats");
    start(&mut *service);
    wait_for_heartbeat();
    service.silence().unwrap();
    fs::copy(shared_path("beats"), shared_path("frozen")).unwrap();
    systemctl(&["poweroff", "--no-block"]);
    // The process that silenced the service stays alive until the host is gone.
    loop {
        sleep(Duration::from_secs(1));
    }
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn failed_start_reports_the_last_lines_of_the_service() {
    let text = "[Service]\nType=notify\nExecStart=/bin/sh -c 'echo the port is taken; exit 3'\n";
    install_unit("broken.service", text);
    let why = service_resource("broken")
        .start(&mut |_| {})
        .unwrap_err()
        .to_string();
    let expected = "broken.service did not start (failed); last log lines:\nthe port is taken";
    assert_eq!(why, expected);
    let why = service_resource("missing")
        .start(&mut |_| {})
        .unwrap_err()
        .to_string();
    assert!(
        why.contains("missing.service does not exist on this node"),
        "{why}"
    );
    install_unit(
        "real.service",
        "[Service]\nExecStart=sleep 9\n[Install]\nAlias=alias.service\n",
    );
    systemctl(&["enable", "real"]);
    let why = service_resource("alias")
        .start(&mut |_| {})
        .unwrap_err()
        .to_string();
    assert_eq!(why, "alias.service is an alias: use real.service instead");
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn adoption_names_the_unit_that_starts_the_service_at_boot() {
    install_unit("beats.service", HEARTBEAT_UNIT);
    let umbrella = "[Unit]\nWants=beats.service\n[Service]\nExecStart=true\n[Install]\nWantedBy=multi-user.target\n";
    install_unit("umbrella.service", umbrella);
    systemctl(&["enable", "--now", "umbrella"]);
    let why = adopt_service("beats").unwrap_err();
    assert!(
        why.starts_with("umbrella.service starts beats.service at boot"),
        "{why}"
    );
    // Cleaning up after a refused start must not stop a service that was already running.
    assert_eq!(
        service_resource("beats").start(&mut |_| {}).unwrap_err().0,
        why
    );
    service_resource("beats").silence().unwrap();
    service_resource("beats").clear().unwrap();
    wait_for_heartbeat();
    systemctl(&["disable", "umbrella"]);
    adopt_service("beats").unwrap();
}

/// Silences a resource as a monitor does that can start no more threads.
pub(super) fn silence_without_threads(kind: &mut dyn Kind) {
    quorum_arbiter::process::periodic::reserve().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The kernel denies new threads to a thread that has unshared its PID namespace.
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWPID).unwrap();
            assert!(std::thread::Builder::new().spawn(|| ()).is_err());
            kind.silence().unwrap();
        });
    });
}

#[test]
#[ignore = "another test runs it on a host of its own"]
fn service_stays_frozen_without_a_new_thread() {
    let stubborn = HEARTBEAT_UNIT.replace("'while", "'trap : TERM; while");
    install_unit("beats.service", &stubborn);
    let mut service = service_resource("beats");
    start(&mut *service);
    wait_for_heartbeat();
    silence_without_threads(&mut *service);
    let before = read_heartbeats().len();
    systemctl(&["kill", "beats"]);
    wait_until("a scan has killed it", || {
        systemctl(&["is-active", "beats"]) != "active"
    });
    assert_eq!(read_heartbeats().len(), before);
}
