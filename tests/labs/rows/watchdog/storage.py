"""Storage that cannot be fenced, the machines that use it, and the checker for late writes."""

import os
import socketserver
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

from matrix import network
from matrix.cgroup import Cgroup
from matrix.checks import until
from matrix.lab import WORK, lab
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu

SERVER = network.address("lan", network.CLIENT_NUMBER)
PACKAGES = "nfs-ganesha", "nfs-ganesha-vfs", "rpcbind"
ON_NFS = "--unfenced-storage /srv/nfs -- /bin/load /srv/nfs"
GANESHA = """
NFS_CORE_PARAM {{ Enable_NLM = false; Enable_RQUOTA = false; Mount_Path_Pseudo = true; }}
NFSv4 {{ Graceless = true; RecoveryRoot = {work}; }}
EXPORT {{
  Export_Id = 1; Path = {directory}; Pseudo = /data; Protocols = 3, 4;
  Access_Type = RW; Squash = none; SecType = sys; FSAL {{ Name = VFS; }}
}}
"""
MOUNT = f"""#!/bin/sh
mkdir -p "$1"
exec mount -t nfs -o vers=4.2,nolock,nosharecache,proto=tcp,addr={SERVER} {SERVER}:/data "$1"
"""
# One file always has dirty pages, and the other reaches the server at each close. NFS flushes
# whenever any duplicate of a descriptor is closed, so the first file has a process of its own.
LOAD = """#!/bin/sh
until grep -q " $1 " /proc/mounts; do sleep 1; done
file=$1/$QCTL_GROUP.$QCTL_FENCE.$QCTL_NODE.$$
mkfifo /run/pause.$$; exec 4<>/run/pause.$$
while echo x && echo x >>"$file.closed"; do read -r -t 0.2 <&4; done |
  while read -r line && echo "$line"; do :; done >>"$file.cached"
"""
STREAM = f"""#!/bin/sh
mkfifo /run/pause.$$; exec 4<>/run/pause.$$
while echo "$QCTL_GROUP.$QCTL_FENCE.$QCTL_NODE.$$.closed"; do read -r -t 0.2 <&4; done |
  nc {SERVER} 7000
"""
CLIENT = Image(
    modules="inet_diag tcp_diag nfsv4",
    # The `sync` of busybox may be unable to flush a single file system.
    host_files="/bin/sync",
    files={"bin/mount-nfs": MOUNT, "bin/load": LOAD, "bin/stream": STREAM},
    on_boot="mount -t bpf bpf /sys/fs/bpf; mkdir -p /srv/own; mount-nfs /srv/nfs",
)


def gates(node: Qemu) -> list[str]:
    return node.attempt("ls /sys/fs/bpf/qctl").stdout.split()


class OnServer(Cgroup):
    """A machine at the address of the storage, which is the lab's own."""

    def address_on(self, name: str) -> str:
        return SERVER


class Writer(NamedTuple):
    """One process of a group. `fence` grows with each assignment."""

    group: str
    fence: int
    node: str
    pid: int

    def __str__(self) -> str:
        return ".".join(map(str, self))

    @staticmethod
    def of_file(name: str) -> "Writer":
        group, fence, node, pid, _ = name.split(".")
        return Writer(group, int(fence), node, int(pid))


class Storage:
    """Serves a folder through NFS, and through a TCP port that appends to the named files."""

    def __init__(self) -> None:
        # NFS-Ganesha cannot export a tmpfs.
        self.folder = Path(lab.cleanup.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        self.late_writes: set[Writer] = set()
        # For each group, its newest writer and the time of that writer's last write.
        self.latest: dict[str, tuple[Writer, float]] = {}
        self.checker = threading.Thread(target=self.check_writes, daemon=True)
        self.checker.start()
        self.serve_nfs()
        self.serve_stream()

    def serve_nfs(self) -> None:
        (nas := OnServer("nas", network.CLIENT_NUMBER)).boot()
        nas.write(f"{WORK}/ganesha", GANESHA.format(work=WORK, directory=self.folder))
        nas.spawn("mkdir /run/rpcbind; exec rpcbind -f")
        until("rpcbind", Path("/run/rpcbind.sock").exists)
        nas.spawn(f"exec ganesha.nfsd -F -f {WORK}/ganesha -L {nas.log} -p {WORK}/ganesha.pid")
        until("the NFS server", lambda: "SERVER INITIALIZED" in nas.log.read_text())

    def serve_stream(self) -> None:
        folder = self.folder

        class Appender(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                for line in self.rfile:
                    with (folder / line.decode().strip()).open("a") as file:
                        file.write("x")

        server = socketserver.ThreadingTCPServer((SERVER, 7000), Appender)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def check_writes(self) -> None:
        """Records each file that changes after a later assignment of its group has written."""
        sizes: dict[str, int] = {}
        while self.folder.exists():
            # All names are listed first, so a size is never older than a name in the same pass.
            for name in sorted(os.listdir(self.folder), key=Writer.of_file):
                if (size := os.path.getsize(self.folder / name)) == sizes.get(name):
                    continue
                sizes[name], writer = size, Writer.of_file(name)
                if writer.fence < self.latest.get(writer.group, (writer, 0))[0].fence:
                    self.late_writes.add(writer)
                else:
                    self.latest[writer.group] = writer, time.monotonic()
            time.sleep(0.05)

    def writer_since(self, group: str, since: float) -> Writer | None:
        writer, at = self.latest.get(group, (None, 0))
        return writer if at > since else None
