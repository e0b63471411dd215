"""Units and timers as resources: reloads, checks, secrets, users, and units that run astray."""

import time

from matrix.checks import expect, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.services.hosts import (
    REFUSED,
    UNHEALTHY,
    add_units,
    main_process,
    prints,
    script,
    unit,
    until_inactive,
    until_prints,
    web_server,
)

Hosts = Cluster[Systemd]
IDLE = "ExecStart=sleep infinity"
COMPOSE, RUNS = WORK / "docker-compose", WORK / "runs"


def write_units() -> None:
    groups = "Group=mail", "SupplementaryGroups=news"
    unit("web.service", IDLE, "ExecReload=test ! -e /run/broken", *groups)
    shop = f"ExecStart={web_server('shop')}", "Environment=QCTL_NODE=%H PORT=8080"
    unit("shop.service", *shop, "User=nobody", "Group=daemon")
    unit(
        "vault.service",
        "Type=oneshot",
        "RemainAfterExit=yes",
        "DynamicUser=yes",
        "LoadCredential=db:/run/qctl/secrets/vault/service/db",
        "LoadCredential=same:/run/qctl/secrets/_unit/%n/db",
        "ExecStart=grep -qx hunter ${CREDENTIALS_DIRECTORY}/db",
        "ExecStart=grep -qx hunter ${CREDENTIALS_DIRECTORY}/same",
    )
    unit("backup.service", "Type=oneshot", "ExecStart=sh /run/backup")
    unit("backup.timer", "OnUnitActiveSec=1d")
    unit("report.service", "Type=oneshot", "ExecStart=true")
    unit("report.timer", "OnCalendar=03:00")
    unit("dump.service", "Type=oneshot", f"ExecStart=sh -c 'hostname >>{RUNS}'")

    script(COMPOSE.name)
    up = script("up", 'cd "$(dirname "$0")"', 'TOOL="./docker-compose -p shop"', "$TOOL up -d")
    follow = script("follow", f"{COMPOSE} -f a.yml logs", "exec sleep infinity")
    unit("docker.service", IDLE)
    unit("compose.service", "Type=oneshot", f"ExecStart={COMPOSE} -f a.yml up -d")
    unit("wrapped.service", "Type=oneshot", f"ExecStart={up}")
    unit("early.service", f"ExecStartPre=-{up}", IDLE)
    unit("reader.service", f"ExecStart={follow}", "[Unit]", "Requires=docker.service")


@setup()
def units() -> Hosts:
    write_units()
    cluster = build(Systemd, "disk", "ab", prepare=add_units)
    cluster.form()
    return cluster


def until_healthy(node: Systemd) -> None:
    until_prints(node, "qctl status", "healthy")


@units.row()
def reload(cluster: Hosts) -> None:
    """A reload reports its success or failure, and restarts nothing."""
    a, b = cluster.nodes
    prints(a, "qctl group create web --only b --service web", "online")
    process = main_process(b, "web")
    prints(a, "qctl group reload web", "web.service has reloaded")
    b.sh("touch /run/broken")
    prints(a, "qctl group reload web", "journalctl -u web.service", UNHEALTHY)
    expect(main_process(b, "web") == process, "the unit was restarted")
    missing = "on b, none.timer does not exist"
    prints(a, "qctl resource add web.none timer unit=none", missing, REFUSED)
    prints(a, "qctl group delete web --yes", "web.service is left stopped and disabled")


@units.row()
def check_program(cluster: Hosts) -> None:
    """A unit's check runs with the unit's user and groups, in the group's cgroup."""
    a, b = cluster.nodes
    a.qctl("group create web --only b --service web")
    prints(a, """qctl resource set web.service check="sh -c 'id -Gn >/tmp/check'" """, "online")
    until_prints(b, "cat /tmp/check", "^mail news$")
    a.qctl("group delete web --yes")
    a.qctl("group create shop --only a --service shop")
    a.qctl("""resource set shop.service check="sh -c 'id; grep ^0: /proc/self/cgroup; exit 3'" """)
    a.until_says("why shop", r"\(nobody\) gid=1\(daemon\) groups=1\(daemon\)")
    a.until_says("why shop", "/groups/shop-service-")
    a.qctl("group delete shop --yes")


@units.row()
def hung_unit(cluster: Hosts) -> None:
    """New checks and a restart of qctl leave a unit running, but it is restarted when it hangs."""
    a = cluster.nodes[0]
    a.qctl("group create shop --only a --service shop")
    first = main_process(a, "shop")
    a.qctl("resource set shop.service check=false")
    settings = "check=http://localhost:8080/ check_interval_s=1 check_timeout_s=2"
    a.qctl(f"resource set shop.service {settings}")
    until_healthy(a)
    a.sh("systemctl restart qctl")
    until_healthy(a)
    expect(main_process(a, "shop") == first, "the unit was restarted")
    a.sh(f"kill -STOP {first}")
    a.until_says("events", "failed 3 times in a row: no response within 2s")
    until_healthy(a)
    expect(main_process(a, "shop") != first, "the hung unit was not restarted")
    a.qctl("group delete shop --yes")


@units.row()
def secret(cluster: Hosts) -> None:
    """A unit with a dynamic user has its secret from its first start until its group is deleted."""
    a, b = cluster.nodes
    # Credentials need shared mounts, which a real host has by default.
    b.sh("mount --make-rshared /run")
    a.qctl("secret set db", "hunter\n")
    create = "qctl group create vault --service vault --secret db"
    prints(a, f"{create} --service web", "exactly one", 1)
    prints(a, f"{create} --only b", "online")
    prints(a, "qctl group delete vault --yes", "left stopped")
    until_prints(b, "ls /run/qctl/secrets/vault", "No such file", 2)


@units.row()
def missing_user(cluster: Hosts) -> None:
    """A missing user shows before a failover, and supplementary groups and notify=yes work."""
    a, b = cluster.nodes
    a.sh("useradd --groups mail shopjob")
    job = "id -Gn >/tmp/groups; systemd-notify --ready --no-block; exec sleep infinity"
    create = f"qctl group create job --prefer a --user shopjob -- sh -c '{job}'"
    prints(a, create, "b cannot run service: the user shopjob does not exist")
    until_prints(a, "cat /tmp/groups", "^shopjob mail$")
    until_prints(a, "qctl status", "job", UNHEALTHY)
    prints(a, "qctl resource set job.service notify=yes", "online")
    b.sh("useradd shopjob")
    until_healthy(a)
    prints(a, "qctl group move job b", "online on b")
    a.qctl("group delete job --yes")


@units.row()
def failing_timer(cluster: Hosts) -> None:
    """A job that fails or will never run degrades the cluster, unlike one that it interrupts."""
    a, b = cluster.nodes
    add = "qctl resource add nightly.backup timer unit=backup looks_alive_s=1"
    a.qctl("group create nightly --only b -- sleep infinity")
    prints(a, add, "online")
    until_prints(a, "qctl status --nagios", "degraded.*no run is scheduled; give backup.timer", 1)
    for repair in "systemctl reset-failed backup", "touch /run/backup; systemctl start backup":
        prints(b, "systemctl start backup", "failed", 1)
        problem = "degraded.*the timer backup is failing: the last run failed"
        until_prints(a, "qctl status", problem, UNHEALTHY)
        b.sh(repair)
        until_healthy(a)
    b.sh("""
        echo OnActiveSec=1d >>/etc/systemd/system/backup.timer; systemctl daemon-reload
        echo sleep infinity >/run/backup; systemctl start --no-block backup
    """)
    until_prints(b, "systemctl is-active backup", "activating", 3)
    prints(a, "qctl group restart nightly", "online")
    until_healthy(a)
    prints(a, "qctl resource remove nightly.backup", "disabled")
    b.sh("""
        echo RemainAfterExit=yes >>/etc/systemd/system/backup.service; systemctl daemon-reload
        : >/run/backup
    """)
    prints(a, add, "may elapse again")
    b.sh("systemctl start backup")
    until_prints(a, "qctl status --nagios", "degraded.*remove its RemainAfterExit", 1)
    a.qctl("group delete nightly --yes")


@units.row()
def persistent_timer(cluster: Hosts) -> None:
    """A persistent timer repeats no run after a move, and makes up for one that it has missed."""
    a = cluster.nodes[0]
    prints(a, "qctl group create dumps --prefer a -- sleep infinity", "online on a")
    early, late = int(time.time()) + 20, int(time.time()) + 45
    RUNS.touch()
    moments = "".join(f"OnCalendar={one}\n" for one in (f"@{early}", f"@{late}", "2099-01-01"))
    for node in cluster.nodes:
        timer = f"[Timer]\nPersistent=yes\nAccuracySec=10ms\n{moments}"
        node.sh("cat >/etc/systemd/system/dump.timer; systemctl daemon-reload", timer)
    prints(a, "qctl resource add dumps.dump timer unit=dump", "online")
    until("the first run", lambda: RUNS.read_text() == "a\n", 60)
    until_prints(a, "qctl config list groups/dumps", f"last_run_s.*{early}")
    prints(a, "qctl group move dumps b", "on b")
    a.qctl("group stop dumps")
    expect(time.time() < late, "this host is too slow for the schedule")
    expect(RUNS.read_text() == "a\n", "the next node has repeated a run")
    time.sleep(late + 1 - time.time())
    prints(a, "qctl group start dumps", "online")
    until("the missed run", lambda: len(RUNS.read_text().split()) == 2, 30)
    a.qctl("group delete dumps --yes")


@units.row()
def docker(cluster: Hosts) -> None:
    """New units that hand their work to Docker are refused, and an existing one gets a warning."""
    a = cluster.nodes[0]
    for name in "compose", "wrapped", "early":
        prints(a, f"qctl group create {name} --service {name}", "dockerd would run", REFUSED)
    prints(a, create := "qctl group create reader --service reader", "online")
    script("follow", f"{COMPOSE} -f a.yml up -d", "exec sleep infinity")
    prints(a, "qctl group restart reader", "online")
    until_prints(a, "qctl events", "reader.service can run twice")
    prints(a, "qctl status", "dockerd runs the workload")
    a.sh(create)
    a.qctl("group delete reader --yes")


def start_stray(node: Systemd, name: str) -> None:
    """Starts a unit as a boot would, before the cluster's drop-in exists."""
    node.sh(f"""
        rm -f /run/systemd/system/{name}.d/*.conf; systemctl daemon-reload; systemctl start {name}
    """)


@units.row()
def strays(cluster: Hosts) -> None:
    """A service or timer that appears on another node is stopped, but only after a hold."""
    a, b = cluster.nodes
    prints(a, "qctl group create web --prefer a --service web", "online on a")
    prints(a, "qctl resource set web.service is_alive_s=2", "online")
    prints(a, "qctl resource add web.report timer unit=report is_alive_s=2", "online")
    until_prints(b, "cat /run/systemd/system/report.service.d/zz-qctl.parts", "report.timer")
    for name in "web.service", "report.timer":
        start_stray(b, name)
        until_inactive(b, name)
    until_prints(b, "qctl events", "stopped web.service, which was running on b")

    b.sh("systemctl stop qctl")
    a.qctl("cluster hold --for 10m")
    start_stray(b, "web.service")
    b.sh("systemctl start qctl")
    problem = "web.service runs on b without its group, and is left alone"
    until_prints(a, "qctl status", problem, UNHEALTHY)
    prints(b, "systemctl is-active web", "^active")
    a.qctl("cluster unhold")
    until_inactive(b, "web")
    until_healthy(a)
    prints(a, "systemctl is-active web", "^active")
    a.qctl("group delete web --yes")
