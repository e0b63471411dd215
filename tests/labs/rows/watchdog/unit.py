"""The watchdog keeper under a real systemd.

The device is emulated by a file that holds the time of the reset, so nothing is reset.
"""

import time

from matrix.checks import expect, find, guarantee, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.rows import setup
from matrix.systemd import Systemd

DEVICE = WORK / "device"
TIMEOUT_S = 5


def now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def reset_time() -> float:
    """Is 0 while the device is disarmed."""
    return int(DEVICE.read_text()) / 1000


def until_petted_after(seconds: float) -> None:
    then = now() + seconds
    until("a pet", lambda: reset_time() > then + TIMEOUT_S, 60)


def property_of(node: Systemd, name: str) -> int:
    return int(node.sh(f"systemctl show -P {name} qctl-watchdog"))


def crash_keeper(node: Systemd) -> None:
    restarts = property_of(node, "NRestarts")
    node.sh("systemctl kill --signal=KILL qctl-watchdog")
    until("a new keeper", lambda: property_of(node, "NRestarts") == restarts + 1, 60)


@setup()
def watchdog_unit() -> Cluster[Systemd]:
    cluster = build(Systemd, names="a")
    [node] = cluster.nodes
    DEVICE.write_text("0")
    # Only a simulated host may use an emulated device.
    simulated = f"[Service]\nEnvironment=QCTL_HOST_FILES={WORK}\n"
    node.write("/etc/systemd/system/qctl-watchdog.service.d/lab.conf", simulated)
    node.sh("systemctl daemon-reload")
    cluster.form()
    node.qctl(f"node watchdog set a --device emu:{DEVICE} --trust")
    node.qctl("group create mail --proof watchdog -- sleep infinity")
    until_petted_after(0)
    return cluster


@watchdog_unit.row()
def armed(cluster: Cluster[Systemd]) -> None:
    """While a group relies on the device, systemd holds it, and refuses sleep and a manual stop."""
    [node] = cluster.nodes
    node.says("node watchdog list", "adds 11.0 s")
    until("the stored device", lambda: property_of(node, "NFileDescriptorStore") == 1, 60)
    until("an inhibitor", lambda: find("The watchdog is armed", node.sh("systemd-inhibit")), 60)
    expect(not node.succeeds("systemctl stop qctl-watchdog"), "the keeper was stopped by hand")
    node.qctl("group stop mail")
    until("a disarmed device", lambda: not reset_time(), 60)
    until("its release", lambda: not property_of(node, "NFileDescriptorStore"), 60)
    node.qctl("group start mail")


@watchdog_unit.row()
def restarts(cluster: Cluster[Systemd]) -> None:
    """Pets continue after crashes of the keeper, an upgrade, and a stop of the service."""
    [node] = cluster.nodes
    crash_keeper(node)
    until_petted_after(1)
    keeper = property_of(node, "MainPID")
    node.install(lab.program)
    node.sh("systemctl restart qctl")
    until("the new program", lambda: node.succeeds(f"[ /proc/{keeper}/exe -ef /usr/bin/qctl ]"), 60)
    expect(property_of(node, "MainPID") == keeper, "the upgrade has restarted the keeper")
    node.sh("systemctl stop qctl")
    crash_keeper(node)
    until_petted_after(TIMEOUT_S)
    node.start_service()
    cluster.until_healthy()


@watchdog_unit.row()
def hang(cluster: Cluster[Systemd]) -> None:
    """Pets stop while the service and the monitor hang, even if the keeper restarts."""
    [node] = cluster.nodes
    node.sh("systemctl kill --signal=STOP qctl qctl-groups")
    until("the timeout", lambda: 0 < reset_time() < now(), 60)
    expired = reset_time()
    crash_keeper(node)
    crash_keeper(node)
    guarantee(reset_time() == expired, "a restart of the keeper has petted the device")
    node.sh("systemctl kill --signal=CONT qctl qctl-groups")
    cluster.until_healthy()
    until_petted_after(1)


@watchdog_unit.row(alone=True)
def shutdown(cluster: Cluster[Systemd]) -> None:
    """A shutdown disarms the device."""
    cluster.nodes[0].spawn("systemctl poweroff")
    until("a disarmed device", lambda: not reset_time())
