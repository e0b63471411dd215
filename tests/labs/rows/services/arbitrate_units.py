"""qctl-run@.service and qctl-arbitrate@.service as shipped, except that their disk is a URL."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

from matrix.checks import ROOT, expect, guarantee, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.services.hosts import prints, script, unit, until_prints

TICKS, STARTS, BROKEN, FAILURES = (WORK / one for one in ("ticks", "starts", "broken", "failures"))
ADDRESS = "10.0.0.50"


class Contenders:
    def __init__(self, cluster: Cluster[Systemd], template: str) -> None:
        (self.a, self.b), [self.disk] = cluster.nodes, cluster.disks
        self.unit = f"qctl-{template}@q"

    def start(self, node: Systemd, options: str = "") -> None:
        node.write("/etc/lab.env", f"QCTL_ARGS=--node {node.number} {options}\n")
        node.sh(f"systemctl start --no-block {self.unit}")

    def begin(self, options: str = "", seconds: int = 60) -> None:
        """Stops what the previous row has left, and makes a the owner."""
        self.stop()
        # The last owner has left the disk reserved, which keeps out a node with other times.
        self.b.qctl(f"disk pr clear {self.disk} --unregistered --wait 2s --yes")
        self.start(self.a, options)
        until_runs_on("a", seconds)

    def stop(self) -> None:
        for node in self.b, self.a:
            node.sh(f"systemctl stop {self.unit}")


def until_runs_on(names: str, seconds: int = 60) -> None:
    TICKS.write_text("")
    until(f"the service on {names}", lambda: set(TICKS.read_text()) & set(names), seconds)


@contextmanager
def undisturbed() -> Iterator[None]:
    before = STARTS.read_text()
    yield
    until_runs_on("a", 30)
    expect(STARTS.read_text() == before, "the service was restarted")


@setup(template=["arbitrate", "run"])
def arbitrate_units(template: str) -> Contenders:
    workload = script(
        "workload",
        "trap 'exit 0' TERM",
        f"if [ -e {BROKEN} ]; then hostname >>{FAILURES}; exit $(cat {BROKEN}); fi",
        f"hostname >>{STARTS}",
        f"while :; do hostname >>{TICKS}; sleep 0.2; done",
    )
    arbiter = "qctl-arbitrate@q.service"
    bound = "[Unit]", f"BindsTo={arbiter}", f"After={arbiter}"
    unit("bound.service", f"ExecStart={workload}", *bound)
    cluster = build(Systemd, "disk", "ab")
    text = (ROOT / f"cli/dist/qctl-{template}@.service").read_text()
    text = re.sub(r"^Requires=dev-disk.*|(?<=^After=)dev-disk\S*", "", text, flags=re.MULTILINE)
    text = text.replace("AF_NETLINK", "AF_NETLINK AF_INET")
    text = text.replace("/dev/disk/by-id/%I", cluster.disks[0].url)
    text += "[Service]\nEnvironmentFile=/etc/lab.env\n"
    text += f"Environment=QCTL_INITIATOR=iqn.2026-01.test:%H QCTL_COMMAND={workload}\n"
    for node in cluster.nodes:
        node.write(f"/etc/systemd/system/qctl-{template}@.service", text)
        # systemd renames the state directory of a dynamic user, which overlayfs refuses.
        node.sh(f"""
            mount -t tmpfs -o mode=755 lab /var/lib; mkdir /var/lib/qctl
            echo stored | tee /var/lib/qctl/serials+earlier >/var/lib/qctl/other
            cp {WORK}/bound.service /etc/systemd/system; systemctl add-wants {arbiter} bound.service
        """)
    return Contenders(cluster, template)


@arbitrate_units.row()
def hand_over(scene: Contenders) -> None:
    """A node contends again after it has handed the disk over."""
    scene.begin()
    scene.start(scene.b)
    until_prints(scene.a, f"qctl disk hand-over {scene.disk} --to 2", "")
    until_runs_on("b")
    scene.b.sh(f"systemctl stop {scene.unit}")
    until_runs_on("a")


@arbitrate_units.row()
def slow_times(scene: Contenders) -> None:
    """A long takeover time does not trip the unit's watchdog."""
    scene.begin("--takeover 60s", 120)
    with undisturbed():
        time.sleep(25)


@arbitrate_units.row(template=["arbitrate"])
def state_directory(scene: Contenders) -> None:
    """The unit copies the stored state to a directory of its own, and takes no other file."""
    scene.begin()
    prints(scene.a, "cat /var/lib/qctl-arbitrate/serials+earlier", "stored")
    scene.a.sh("cd /var/lib; test ! -L qctl -a -O qctl/other -a ! -e qctl-arbitrate/other")


@arbitrate_units.row(template=["run"])
def paused_disk(scene: Contenders) -> None:
    """A pause of the disk within --freeze-for does not trip the watchdog."""
    scene.begin("--freeze-for 90s")
    scene.start(scene.b, "--freeze-for 90s")
    until_prints(scene.a, "qctl --json disk held", r'"waiting":\s*\[\s*2\s*\]')
    with undisturbed(), scene.disk.array.frozen():
        time.sleep(15)


@arbitrate_units.row(template=["run"])
def killed_guard(scene: Contenders) -> None:
    """The address goes even if all processes of the unit are killed at once."""
    scene.begin(f"--address {ADDRESS}/24")
    prints(scene.a, "ip address", f" {ADDRESS}/")
    scene.a.sh(f"systemctl kill --signal KILL {scene.unit}")
    until_prints(scene.a, f"systemctl show -P SubState {scene.unit}", "^auto-restart")
    guarantee(f" {ADDRESS}/" not in scene.a.sh("ip address"), "the address has outlived the unit")


@arbitrate_units.row(template=["run"], code=[1, 113])
def failing_service(scene: Contenders, code: int) -> None:
    """The service returns after it has exited on both nodes with a code that qctl also uses."""
    scene.stop()
    BROKEN.write_text(str(code))
    FAILURES.write_text("")
    scene.start(scene.a)
    scene.start(scene.b)
    until("failures on both nodes", lambda: set(FAILURES.read_text().split()) == {"a", "b"}, 60)
    BROKEN.unlink()
    until_runs_on("ab")
