"""The node b runs the group web and hangs. The group needs power fencing on b, but not on c."""

import time
from itertools import groupby
from typing import Any

from matrix.cgroup import Cgroup
from matrix.checks import expect, guarantee, until
from matrix.cluster import build
from matrix.lab import WORK
from matrix.rows import setup
from rows.power.controllers import PASSWORD, Controller, Switch, has_power, ipmi, redfish


class Rack:
    def __init__(self, protocol: str) -> None:
        self.cluster = build(Cgroup, prepare=lambda node: node.environment.update(no_proxy="*"))
        self.a, self.b, self.c = self.cluster.nodes
        self.switch = Switch(self.b)
        self.controller = ipmi() if protocol == "ipmi" else redfish()
        self.cluster.form()
        self.a.qctl("secret set bmc", PASSWORD)

    def add_device(self, controller: Controller, parameters: str = "") -> None:
        login = "ip=127.0.0.1 username=admin password=secret:bmc"
        self.a.qctl(f"node power add b --trust {controller.device} {login} {parameters}")

    def start_web(self, parameters: str = "") -> None:
        self.add_device(self.controller, parameters)
        options = "--prefer b --only b,c --proof auto-or-lease --unfenced-storage 10.0.0.100"
        self.web = self.cluster.add_workload("web", options)
        self.cluster.until_healthy()

    def timeline(self) -> str:
        """Has a node's name for each start of web, and "off" for the first loss of power."""
        runs = groupby(self.web.ticks(), lambda tick: tick.process)
        events = [next(ticks)[:2] for _, ticks in runs]
        events += [(at, "off") for at in self.switch.off_times[:1]]
        return " ".join(name for _, name in sorted(events))

    def until_off_requests(self, count: int) -> None:
        until(f'{count} requests for "off"', lambda: self.switch.off_requests >= count, 60)

    def check_waits(self) -> None:
        guarantee(self.timeline() == "b", f"web has not waited: {self.timeline()}")

    def check_failover(self, expected: str = "b off c") -> None:
        until("web to start on c", lambda: "c" in self.timeline(), 60)
        guarantee(self.timeline() == expected, f"{self.timeline()}, and not {expected}")
        search = f"grep -rlF {PASSWORD} {WORK} --exclude-dir=bmc --exclude-dir=secrets -D skip"
        leaks = self.c.attempt(search).stdout
        guarantee(not leaks, f"the password is in {leaks}")


@setup(
    packages=["fence-agents", "python3-requests", "ipmitool", "openipmi", "openssl"],
    protocol=["ipmi", "redfish"],
)
def power(protocol: str) -> Rack:
    # An owner fences nobody during the first five minutes after its boot.
    time.sleep(max(0, 300 - time.clock_gettime(time.CLOCK_BOOTTIME)))
    return Rack(protocol)


def is_redfish(variant: dict[str, Any]) -> bool:
    return bool(variant["protocol"] == "redfish")


@power.row(alone=True)
def hung(rack: Rack) -> None:
    """A hung node is switched off before its group starts elsewhere, and then on again."""
    rack.start_web()
    began = time.monotonic()
    rack.b.freeze(True)
    rack.check_failover()
    print(f"from the hang to the start: {rack.web.longest_gap(began)} s")
    rack.a.says("events", "b is fenced: its power is off")
    until("the power to return", has_power, 60)


@power.row(alone=True, long=is_redfish)
def dead_controller(rack: Rack) -> None:
    """With a dead controller, the group waits for its node, or for the operator's confirmation."""
    rack.start_web()
    rack.controller.stop()
    with rack.b.frozen():
        rack.c.until_says("status", "b is not fenced yet: .*fence_")
        rack.check_waits()
    rack.a.until_says("group show web", "is online on b")
    rack.b.power_off()
    rack.c.until_says("status", "b is not fenced yet")
    rack.check_waits()
    until("the confirmation", lambda: rack.c.succeeds("qctl node fence b --confirm --yes"), 60)
    rack.check_failover("b c")


@power.row(alone=True, long=is_redfish)
def slow_controller(rack: Rack) -> None:
    """A node that returns while its controller still owes an "off" gets no lease."""
    rack.start_web()
    rack.switch.is_slow = True
    with rack.b.frozen():
        rack.until_off_requests(1)
    # This is the controller's delay, which is longer than any lease.
    time.sleep(8)
    rack.a.says("status", "b (gets no lease|is not fenced yet)")
    rack.check_waits()
    rack.switch.is_slow = False
    rack.check_failover()


@power.row(alone=True, long=is_redfish)
def stuck_controller(rack: Rack) -> None:
    """A controller that accepts "off" and ignores it proves nothing, and is asked again."""
    rack.start_web("power_timeout=2")
    rack.switch.is_stuck = True
    rack.b.freeze(True)
    rack.c.until_says("status", "b is not fenced yet: .*waiting to power OFF")
    rack.until_off_requests(2)
    rack.check_waits()
    rack.switch.is_stuck = False
    rack.check_failover()


@power.row(alone=True, long=lambda variant: not is_redfish(variant))
def owner_dies(rack: Rack) -> None:
    """If the owner dies after it has sent "off", the new owner sends it again."""
    # An owner fences only while it has half of the nodes, so two losses need four nodes.
    fourth = Cgroup("d", 4)
    fourth.environment["no_proxy"] = "*"
    fourth.boot()
    rack.cluster.admit(fourth)
    rack.start_web("power_timeout=100")
    rack.switch.is_stuck = True
    rack.b.freeze(True)
    rack.until_off_requests(1)
    rack.a.power_off()
    rack.check_waits()
    rack.switch.is_stuck = False
    rack.check_failover()
    expect(rack.switch.off_requests >= 2, 'the new owner has not sent "off"')


@power.row(alone=True, protocol=["ipmi"])
def second_method(rack: Rack) -> None:
    """A second method switches the node off if the first one is dead."""
    rack.start_web()
    rack.add_device(redfish())
    rack.controller.stop()
    rack.b.freeze(True)
    rack.check_failover()


@power.row(alone=True, protocol=["redfish"])
def drill(rack: Rack) -> None:
    """A test moves the group away, switches the node off and on, and the node runs groups again."""
    rack.start_web()
    rack.c.qctl("node fence b --test --yes")
    rack.check_failover("b c off")
    until("the power to return", has_power, 60)
    rack.cluster.power_on(rack.b)
    rack.cluster.until_healthy()
    rack.cluster.move(rack.web, rack.b)
