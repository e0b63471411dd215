"""Two machines with watchdogs and a witness, which run the group mail on NFS.

Every wait fails if a machine was reset that did not hang, or if a write has arrived after its
group had started elsewhere. PROFILE=classic suits a slow host or a debug build.
"""

import os
import time
from collections.abc import Callable
from contextlib import AbstractContextManager

from matrix import network
from matrix.checks import Found, expect, guarantee, together, until
from matrix.qemu.cluster import EmulatedCluster, boot
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.qemu.parts import EXT4
from matrix.rows import setup
from rows.watchdog.devices import I6300ESB, is_armed
from rows.watchdog.storage import CLIENT, ON_NFS, PACKAGES, SERVER, OnServer, Storage, Writer, gates

# For each profile, the seconds until the gate has closed, and the timeout of the watchdog.
PROFILES = {"default": (4, 5), "classic": (26, 8)}
# Stands in for ocf:heartbeat:Filesystem. Another NFS version gives the mount its own connection.
AGENT = f"""#!/bin/sh
at=$OCF_RESKEY_directory
case $1 in
  start) mount -t nfs -o vers=4.1,addr={SERVER} "$OCF_RESKEY_device" "$at" ;;
  stop) while grep -q " $at " /proc/mounts; do umount -f "$at" || sleep 1; done ;;
  monitor) grep -q " $at " /proc/mounts || exit 7 ;;
  meta-data) echo '<resource-agent name="Filesystem"><parameters><parameter name="device"/>
    <parameter name="directory"/></parameters><actions/></resource-agent>' ;;
esac
"""
IMAGE = (CLIENT + EXT4) + Image(
    modules="i6300esb",
    files={"usr/lib/ocf/resource.d/heartbeat/Filesystem": AGENT},
    on_boot="mkdir /dev/vg0; ln -s /dev/vdb /dev/vg0/db",
)


class Pair:
    def __init__(self, profile: str) -> None:
        self.storage, self.nodes = Storage(), [Qemu("a", 1, IMAGE), Qemu("b", 2, IMAGE)]
        self.hung: Qemu | None = None
        self.gate_closes_s, self.timeout_s = PROFILES[profile]
        for node in self.nodes:
            node.options = I6300ESB
            node.add_drive("db", 32)
        self.cluster = EmulatedCluster(self.nodes)
        self.cluster.witness = self.witness = OnServer("pi", network.CLIENT_NUMBER)
        self.witness.is_witness = True
        boot(self.cluster.members())
        self.cluster.form(f"--profile {profile}")
        for node in self.nodes:
            self.cluster.qctl(f"node watchdog set {node.name} --timeout {self.timeout_s}s --trust")
        self.cluster.qctl(f"group create mail --wait 2m --proof watchdog {ON_NFS}")
        self.cluster.qctl("group set mail moves_max=60")
        self.settle()

    def until(self, what: str, look: Callable[[], Found | None], pause: float = 1) -> Found:
        def checked() -> Found | None:
            guarantee(self.storage.checker.is_alive(), "the checker has died")
            late = [one for one in self.storage.late_writes.copy() if one.group != "undeclared"]
            guarantee(not late, f"writes arrived after a start elsewhere: {late}")
            for node in self.nodes:
                guarantee(node.is_on or node is self.hung, f"{node.name} was reset")
            return look()

        return until(what, checked, 180, pause)

    def outlast_watchdog(self) -> None:
        """Waits until a lease has ended and a watchdog that was not petted would have fired."""
        end = time.monotonic() + self.gate_closes_s + 1.5 * self.timeout_s
        self.until("the watchdog's timeout", lambda: time.monotonic() > end)

    def writer(self, group: str = "mail", away_from: Qemu | None = None) -> Writer:
        """Waits for the group's next write."""
        since = time.monotonic()

        def find() -> Writer | None:
            found = self.storage.writer_since(group, since)
            return found if found and self.cluster.named(found.node) is not away_from else None

        return self.until(f"a write of {group}", find, 0.05)

    def until_gate_is_gone(self, node: Qemu, group: str) -> None:
        self.until(f"the removal of the old gate of {group}", lambda: group not in gates(node))

    def settle(self) -> None:
        """Waits for health and flushes all caches. Then `host` runs mail, and `other` does not."""

        def is_healthy() -> bool:
            status = self.cluster.status()
            # The cluster avoids a node that keeps being cut off.
            for node in status.get("nodes", []):
                if node.get("avoided"):
                    self.nodes[0].api.request(f"/nodes/{node['name']}/clear", {})
            expect(status.get("healthy"), f"{status.get('problems')}")
            return True

        self.until("a healthy cluster", is_healthy)
        self.host = self.cluster.named(self.writer().node)
        self.other = self.cluster.other(self.host)
        self.until_gate_is_gone(self.other, "mail")
        for node in self.nodes:
            node.sh("sync; stat -f /srv/nfs")
        self.writer()
        is_protected = is_armed(self.host) and "mail" in gates(self.host)
        guarantee(is_protected, f"{self.host.name} is not protected")

    def create_on(self, node: Qemu, group: str, options: str) -> None:
        self.cluster.qctl(f"group create {group} --wait 2m {options}")
        self.cluster.qctl(f"group move {group} {node.name} --wait 2m")
        self.writer(group, away_from=self.cluster.other(node))

    def delete(self, group: str) -> None:
        self.settle()
        self.cluster.qctl(f"group delete {group} --yes --wait 2m")
        self.settle()

    def cut_off(self, node: Qemu, group: str = "mail") -> None:
        """The node has no network until the group writes elsewhere."""
        with node.silenced():
            began = time.monotonic()
            self.writer(group, away_from=node)
            print(f"{group} wrote elsewhere after {time.monotonic() - began:.1f} s")
            if group == "mail":
                guarantee(is_armed(node), "the watchdog was disarmed before the drain")

    def outlast(self, *faults: AbstractContextManager[None]) -> None:
        before = self.writer()
        with together(*faults):
            self.outlast_watchdog()
            guarantee(is_armed(self.cluster.named(before.node)), "the watchdog was disarmed")
        print("the same process continued" if self.writer() == before else "mail started again")

    def lose_switch(self) -> None:
        self.outlast(*(node.silenced() for node in self.nodes))


@setup(packages=PACKAGES, prepare=IMAGE.download, heavy=True)
def watchdog() -> Pair:
    return Pair(os.environ.get("PROFILE", "default"))
