"""One machine drains an NFS mount while other programs use the same server."""

import time

from matrix.checks import expect, guarantee, until
from matrix.qemu.cluster import EmulatedCluster
from matrix.qemu.machine import Qemu
from matrix.rows import setup
from rows.watchdog.storage import CLIENT, ON_NFS, PACKAGES, Storage, gates

# From the service's death until its gates have closed, with the profile `classic`.
GATE_CLOSES_S = 26
# Files of programs outside the cluster. The storage's checker needs five parts in each name.
FILES = {"/srv/nfs": "same.0.a.0.cached", "/srv/own": "other.0.a.0.cached"}


@setup(packages=PACKAGES, prepare=CLIENT.download, heavy=True)
def gate() -> tuple[Qemu, Storage]:
    storage, node = Storage(), Qemu("a", 1, CLIENT)
    node.boot()
    EmulatedCluster([node]).form()
    return node, storage


@gate.row()
def drain(scene: tuple[Qemu, Storage]) -> None:
    """A drain discards the dirty pages of its mount and restarts its groups, but no others."""
    node, storage = scene
    node.sh("mount-nfs /srv/own")
    node.qctl(f"group create mail --wait 2m {ON_NFS}")
    # Storage that is declared for a running group gets no gate.
    for group, path in zip(("same", "other"), FILES, strict=True):
        program = f"sh -c 'echo >>/run/starts.{group}; exec sleep 9999'"
        node.qctl(f"group create {group} --wait 2m -- {program}")
        node.qctl(f"group set {group} unfenced_storage={path}")
    expect(not {"same", "other"} & set(gates(node)) and "mail" in gates(node), f"{gates(node)}")

    # Only the drain may start to write the dirty pages.
    node.sh("echo 0 >/proc/sys/vm/dirty_writeback_centisecs")
    source = "printf 1; until [ -e /run/write ]; do sleep 1; done; printf 2; sleep 9999"
    writers = [
        int(node.sh(f"({source}) | dd bs=1 of={path}/{name} & echo $!"))
        for path, name in FILES.items()
    ]

    def have_written(count: int) -> bool:
        return all(f"pos:\t{count}" in node.sh(f"cat /proc/{pid}/fdinfo/1") for pid in writers)

    def starts(group: str) -> int:
        return int(node.sh(f"wc -l </run/starts.{group}"))

    until("the first writes", lambda: have_written(1), pause=1)
    node.sh(f"sync; kill -KILL {node.service()}")
    time.sleep(GATE_CLOSES_S)
    node.sh("touch /run/write")
    until("dirty pages behind the gate", lambda: have_written(2), pause=1)
    # Without a second node, mail cannot move. Leave the marker of an interrupted drain instead.
    assignment = """sed 's/.*"assignment":"//; s/".*//' mail.json"""
    node.sh(f"cd /run/qctl/unfenced; printf $({assignment}) >mail.lost")
    since = time.monotonic()
    node.sh("mount -t tmpfs cover /srv")
    node.start_service()
    until("a failed drain", lambda: node.says("status", "reboot a"), pause=5)
    node.sh("umount /srv")
    until("mail to write again", lambda: storage.writer_since("mail", since))
    node.sh("sync")
    same, other = ((storage.folder / name).read_text() for name in FILES.values())
    guarantee(same == "1", f"the drained mount has written {same!r}")
    guarantee(other == "12", f"the other mount has written {other!r}")
    until("the restart of the group on the drained mount", lambda: starts("same") == 2, pause=1)
    expect(starts("other") == 1, "the group on the other mount was restarted")


@gate.row()
def late_mount(scene: tuple[Qemu, Storage]) -> None:
    """A group starts only once its file system is mounted, and then gets a gate."""
    node, _ = scene
    node.sh("mkdir /srv/late")
    node.qctl("group create late --wait 0 --unfenced-storage /srv/late -- sleep 9999")
    node.until_says("why late", "mounted", 120)
    node.sh("mount-nfs /srv/late; qctl group start late --wait 2m || :")
    until("a gate for the new mount", lambda: "late" in gates(node), pause=1)
