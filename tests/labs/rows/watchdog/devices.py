"""`qctl node watchdog` with the drivers i6300esb, softdog and IPMI. A reset ends QEMU."""

from matrix.checks import expect, find, stays, until
from matrix.qemu.cluster import EmulatedCluster, boot
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.rows import setup

TIMEOUT_S = 5
I6300ESB = "-device i6300esb -action watchdog=reset"
IMAGE = Image(modules="watchdog", spare_modules="i6300esb softdog ipmi_si ipmi_watchdog")
LOAD_TWO = "insmod /lib/i6300esb.ko; insmod /lib/softdog.ko nowayout=1"


def is_armed(node: Qemu, number: int = 0) -> bool:
    return node.sh(f"cat /sys/class/watchdog/watchdog{number}/state") == "active\n"


def survives(node: Qemu) -> None:
    stays(f"no reset of {node.name}", lambda: node.is_on, 2 * TIMEOUT_S + 2)


def reset_by_test(a: Qemu, b: Qemu) -> None:
    b.sh("sync")
    a.spawn("qctl node watchdog test b --yes >/tmp/test 2>&1")
    until("the reset", lambda: not b.is_on)


@setup(prepare=IMAGE.download, heavy=True)
def watchdog_device() -> EmulatedCluster:
    """Each row loads its own drivers on b."""
    a, b = Qemu("a", 1, IMAGE), Qemu("b", 2, IMAGE)
    b.options = f"{I6300ESB} -device ipmi-bmc-sim,id=bmc -device isa-ipmi-kcs,bmc=bmc"
    boot([a, b])
    cluster = EmulatedCluster([a, b])
    cluster.form()
    return cluster


@watchdog_device.row(alone=True)
def set_and_test(cluster: EmulatedCluster) -> None:
    """A device in use is refused, a free one is checked and disarmed, and a test measures it."""
    a, b = cluster.nodes
    b.sh(LOAD_TWO)
    b.spawn("(while printf V && [ ! -e /run/end ]; do sleep 1; done) >/dev/watchdog")
    until("another program to have the device", lambda: is_armed(b))
    a.says("node watchdog set b", "--device can also name /dev/watchdog1")
    b.sh("touch /run/end")
    until("that program to end", lambda: not is_armed(b))
    a.says("node watchdog set b", "virtual machine is paused")
    until("a disarmed device", lambda: not is_armed(b))
    reset_by_test(a, b)
    b.boot()
    b.sh("insmod /lib/i6300esb.ko")
    b.start_service()
    until("the end of the test", lambda: find("done", a.sh("cat /tmp/test")), 180, 1)
    measured = a.json("node watchdog list")["watchdogs"][0]["reset_ms"]
    expect(measured, "the test has no result")
    print(f"the test measured {measured} ms for a timeout of {TIMEOUT_S} s")


@watchdog_device.row(alone=True)
def no_way_out(cluster: EmulatedCluster) -> None:
    """A device that cannot be disarmed is petted after its removal, and not exchanged."""
    a, b = cluster.nodes
    b.sh(LOAD_TWO)
    a.says("node watchdog set b --device /dev/watchdog1", "hung kernel")
    a.says("node watchdog set b --device /dev/watchdog0", "needs a reboot")
    a.qctl("node watchdog remove b")
    survives(b)
    expect(is_armed(b, 1), "it was disarmed")


@watchdog_device.row(alone=True)
def ipmi(cluster: EmulatedCluster) -> None:
    """An IPMI watchdog that would not reset is refused with its cure, and then resets its host."""
    a, b = cluster.nodes
    b.sh("insmod /lib/ipmi_msghandler.ko; insmod /lib/ipmi_si.ko type=kcs ports=0xca2")
    b.sh("insmod /lib/ipmi_watchdog.ko action=none pretimeout=9")
    for name, value in ("action", "reset"), ("pretimeout", "0"):
        a.says("node watchdog set b --trust", f"{name}={value}")
        a.qctl("node watchdog remove b")
        b.sh(f"echo {value} >/sys/module/ipmi_watchdog/parameters/{name}")
    a.qctl("node watchdog set b --trust")
    survives(b)
    reset_by_test(a, b)
