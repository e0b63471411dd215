"""A machine with its own namespaces, cgroups and system disk, on a LAN and two storage fabrics."""

import fcntl
import os
import shlex
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from subprocess import DEVNULL

from changes import Client
from lab import WORK, expect, run, until
from machines import CGROUP2, ip, kill
from node import Node, check_file_system

CGROUPS = Path(CGROUP2) / f"matrix-lab-{os.getpid()}"
# The bridges, and the first three bytes of their addresses. The LAN is that of the manual.
NETWORKS = {"lan": "10.0.0", "fabric1": "10.1.0", "fabric2": "10.2.0"}
# These directories are on the system disk, and those in memory are emptied by a loss of power.
ON_DISK = "/etc/postgresql /var/lib/postgresql /var/log/postgresql /usr/local/bin".split()
IN_MEMORY = "/run/postgresql /run/qctl /dev/shm".split()
FIFREEZE, FITHAW, FS_SHUTDOWN = 0xC0045877, 0xC0045878, 0x8004587D
WITHOUT_FLUSH = 2


def limiting_cgroups() -> dict[str, Path]:
    """Returns this process's cgroups of version 1 for memory and disks, if the host has both."""
    lines = (line.split(":") for line in Path("/proc/self/cgroup").read_text().splitlines())
    found = {name: Path(f"/sys/fs/cgroup/{name}{path}") for _, name, path in lines}
    wanted = {name: path for name, path in found.items() if name in ("memory", "blkio")}
    return wanted if len(wanted) == 2 else {}


class Machine(Node):
    lan_interface = "lan"

    def __init__(self, name: str, number: int, program: Path) -> None:
        self.name, self.number, self.source = name, number, program
        self.address = self.address_on("lan")
        self.directory = Path(WORK) / name
        self.disk, self.image = self.directory / "disk", self.directory / "image"
        self.socket = self.directory / "run/qctl.sock"
        self.api = Client(str(self.socket))
        self.cgroup = CGROUPS / name
        self.limits = {
            kind: top / f"{CGROUPS.name}-{name}" for kind, top in limiting_cgroups().items()
        }
        # The process that keeps the namespaces while the machine is on.
        self.init: subprocess.Popen[str] | None = None
        self.switch = threading.Lock()
        self.disk.mkdir(parents=True)
        options = "-qm0", "-b4096", "-e", "remount-ro"
        run("mkfs.ext4", *options, self.image, "400M", stdout=DEVNULL)

    @property
    def is_on(self) -> bool:
        return self.init is not None

    def address_on(self, network: str) -> str:
        return f"{NETWORKS[network]}.{self.number}"

    def mac_on(self, network: str) -> str:
        return f"02:00:00:00:{list(NETWORKS).index(network):02x}:{self.number:02x}"

    def port(self, network: str) -> str:
        return f"{self.name}-{network}"

    def inside(self, path: str | Path) -> Path:
        assert self.init
        return Path(f"/proc/{self.init.pid}/root{path}")

    def command(self, script: str, *wrapper: str) -> list[str]:
        cgroups = [self.cgroup, *self.limits.values()]
        join = "".join(f"echo $$ >{cgroup}/cgroup.procs && " for cgroup in cgroups)
        if not wrapper:
            assert self.init, f"{self.name} is off"
            wrapper = "nsenter", f"--target={self.init.pid}", "--mount", "--net", "--ipc"
        return [
            *("sh", "-c", join + 'exec "$@"', "-", *wrapper),
            *("env", f"QCTL_HOST_FILES={self.disk}", "PATH=/usr/local/bin:/usr/sbin:/usr/bin"),
            f"QCTL_INITIATOR=iqn.2026-01.test:{self.name}",
            *("sh", "-ec", script),
        ]

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        words = self.command(script)
        return subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=240)

    def spawn(self, script: str) -> subprocess.Popen[bytes]:
        with (self.directory / "log").open("a") as log:
            return subprocess.Popen(
                self.command(script), stdin=DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def boot(self) -> None:
        for cgroup in self.cgroup, *self.limits.values():
            cgroup.mkdir(parents=True, exist_ok=True)
        shutil.rmtree(self.socket.parent, ignore_errors=True)
        self.socket.parent.mkdir()
        script = f"""
            mount -o loop {self.image} {self.disk}
            mkdir -p {self.disk}/run; mount --bind {self.socket.parent} {self.disk}/run
            for path in {" ".join(ON_DISK)}; do
                mkdir -p {self.disk}$path; mount --bind {self.disk}$path $path
            done
            for path in {" ".join(IN_MEMORY)}; do mkdir -p $path; mount -t tmpfs none $path; done
            mount -t sysfs sysfs /sys; mount -t tmpfs none /sys/fs/cgroup
            mkdir -p {CGROUP2}; mount -t cgroup2 none {CGROUP2}
            mount --bind {self.cgroup} {CGROUP2}
            [ -e /usr/local/bin/qctl ] || cp {shlex.quote(str(self.source))} /usr/local/bin/qctl
            sync -f {self.disk}; echo up; exec sleep infinity
        """
        words = self.command(script, "unshare", "--mount", "--net", "--ipc")
        self.init = subprocess.Popen(words, stdin=DEVNULL, stdout=subprocess.PIPE, text=True)
        expect(self.init.stdout and self.init.stdout.readline(), f"{self.name} does not boot")
        self.connect(self.init.pid)

    def connect(self, pid: int) -> None:
        # A switch would not forward the oversized packets of segmentation offload.
        plain = "gso_max_segs 1"
        ip([
            f"link add {self.port(name)} master {name} up type veth "
            f"peer name {name} {plain} address {self.mac_on(name)} netns {pid}"
            for name in NETWORKS
        ])
        lines = ["link set lo up"]
        for name in NETWORKS:
            lines += [f"address add {self.address_on(name)}/24 dev {name}", f"link set {name} up"]
        self.sh("ip -batch -", "\n".join(lines) + "\n")

    def service(self) -> int:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(self.socket))
            credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        return int(struct.unpack("3i", credentials)[0])

    def supervise(self, running: int | None = None) -> None:
        wait = f"tail --pid={running} --sleep-interval=0.2 -f /dev/null; sleep 1" if running else ""
        self.spawn(f"{wait}\nwhile :; do qctl serve || :; sleep 1; done")

    def logs(self) -> str:
        return self.sh(f"grep -v postgres@ {self.disk}/state/service.log || :")

    def freeze(self, is_frozen: bool) -> None:
        (self.cgroup / "cgroup.freeze").write_text(str(int(is_frozen)))

    def signal_programs(self, names: set[str], number: signal.Signals) -> None:
        for pid in self.processes():
            with suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text().strip() in names:
                    os.kill(pid, number)

    def processes(self) -> list[int]:
        found: list[int] = []
        for directory, _, _ in os.walk(self.cgroup):
            with suppress(OSError):
                found += map(int, Path(directory, "cgroup.procs").read_text().split())
        return found

    @contextmanager
    def file_system(self) -> Iterator[int]:
        descriptor = os.open(self.inside(self.disk), os.O_RDONLY)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def tell_file_system(self, request: int, argument: int = 0) -> None:
        with self.file_system() as descriptor:
            fcntl.ioctl(descriptor, request, struct.pack("I", argument))

    def loop_device(self) -> str | None:
        """Goes by the image's inode, because the images of other cells have the same path."""
        image = self.image.stat()
        wanted = [str(image.st_ino), f"{os.major(image.st_dev)}:{os.minor(image.st_dev)}"]
        listed = run("losetup", "-nO", "NAME,BACK-INO,BACK-MAJ:MIN", capture_output=True).stdout
        rows = map(str.split, listed.splitlines())
        return next((Path(row[0]).name for row in rows if row[1:] == wanted), None)

    def power_off(self) -> None:
        with self.switch:
            if self.init:
                self.cut_power(self.init)

    def cut_power(self, init: subprocess.Popen[str]) -> None:
        self.freeze(True)
        ip([f"link delete {self.port(name)}" for name in NETWORKS])
        with suppress(OSError):
            self.tell_file_system(FITHAW)
        self.tell_file_system(FS_SHUTDOWN, WITHOUT_FLUSH)
        kill([self.cgroup])
        init.wait()
        self.init = None
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)
        until(f"the disk of {self.name} to be released", lambda: not self.loop_device())
        for cgroup in self.limits.values():
            cgroup.rmdir()

    @contextmanager
    def slow_disk(self) -> Iterator[None]:
        """Each write to the system disk waits for up to 0.6 s."""
        is_over = threading.Event()

        def stall() -> None:
            while not is_over.is_set():
                self.tell_file_system(FIFREEZE)
                time.sleep(0.6)
                self.tell_file_system(FITHAW)
                time.sleep(0.02)

        with ThreadPoolExecutor() as pool:
            stalls = pool.submit(stall)
            try:
                yield
            finally:
                is_over.set()
            stalls.result()

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        filler = self.inside(self.disk / "filler")
        with filler.open("wb") as file:
            for step in 1 << 24, 1 << 20, 1 << 12:
                with suppress(OSError):
                    while True:
                        os.posix_fallocate(file.fileno(), filler.stat().st_size, step)
        yield
        filler.unlink()

    @contextmanager
    def read_only_disk(self) -> Iterator[None]:
        Path(f"/sys/fs/ext4/{self.loop_device()}/trigger_fs_error").write_text("lab")
        yield
        self.power_off()
        check_file_system(self.image)

    @contextmanager
    def short_memory(self) -> Iterator[None]:
        """A job floods 16 MiB of page cache from a disk that manages 150 reads a second."""
        memory, disks = self.limits["memory"], self.limits["blkio"]
        device = Path(f"/sys/block/{self.loop_device()}/dev").read_text().strip()
        self.sh(f"dd if=/dev/zero of={self.disk}/large bs=1M count=60 conv=fsync")
        (memory / "memory.force_empty").write_text("1")
        used = int((memory / "memory.usage_in_bytes").read_text())
        (memory / "memory.limit_in_bytes").write_text(str(used + (16 << 20)))
        (disks / "blkio.throttle.read_iops_device").write_text(f"{device} 150")
        job = self.spawn(f"while sleep 0.1; do nice -n 19 cat {self.disk}/large >/dev/null; done")
        yield
        if self.is_on:
            os.killpg(job.pid, signal.SIGKILL)
            (memory / "memory.limit_in_bytes").write_text("-1")
            (disks / "blkio.throttle.read_iops_device").write_text(f"{device} 0")
