"""The two kinds of node, with the faults of their system disks and of their memory."""

import fcntl
import os
import shlex
import signal
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from subprocess import DEVNULL, call

from matrix.api import Client
from matrix.cgroup import CGROUP2, cgroup_of_lab
from matrix.checks import run, until
from matrix.lab import lab
from matrix.namespace import Namespace
from matrix.qemu.machine import Qemu

# These directories are on the system disk, and those in memory are emptied by a loss of power.
ON_DISK = "/etc/postgresql /var/lib/postgresql /var/log/postgresql /usr/local/bin".split()
IN_MEMORY = "/run/postgresql /run/qctl /dev/shm".split()
FIFREEZE, FITHAW, FS_SHUTDOWN = 0xC0045877, 0xC0045878, 0x8004587D
WITHOUT_FLUSH = 2
# Keeps the service running, as its unit does.
SUPERVISE = "while :; do qctl serve || :; sleep 1; done"


def limiting_cgroups() -> dict[str, Path]:
    """Returns this process's cgroups of version 1 for memory and disks, if the host has both."""
    lines = (line.split(":") for line in Path("/proc/self/cgroup").read_text().splitlines())
    found = {name: Path(f"/sys/fs/cgroup/{name}{path}") for _, name, path in lines}
    wanted = {name: path for name, path in found.items() if name in ("memory", "blkio")}
    return wanted if len(wanted) == 2 else {}


def check_file_system(image: Path) -> None:
    call(["e2fsck", "-fy", image], stdout=DEVNULL, stderr=DEVNULL)


class Container(Namespace):
    """Has a system disk, which loses with the power what was not flushed."""

    def __init__(self, name: str, number: int, networks: tuple[str, ...] = ("lan",)) -> None:
        own = f"{cgroup_of_lab(os.getpid()).name}-{name}"
        self.limits = {kind: top / own for kind, top in limiting_cgroups().items()}
        for cgroup in self.limits.values():
            cgroup.mkdir()
            lab.cleanup.callback(cgroup.rmdir)
        super().__init__(name, number, networks)
        self.image, sockets = self.directory / "image", self.directory / "run"
        run("mkfs.ext4", "-qm0", "-b4096", "-e", "remount-ro", self.image, "400M", stdout=DEVNULL)
        self.socket = sockets / "qctl.sock"
        self.api = Client(str(self.socket))
        self.install(Path("/usr/local/bin/qctl"))
        self.on_boot = f"""
            mount -o loop {self.image} {self.files}
            rm -rf {sockets}; mkdir -p {sockets} {self.files}/run
            mount --bind {sockets} {self.files}/run
            for path in {" ".join(ON_DISK)}; do
                mkdir -p {self.files}$path; mount --bind {self.files}$path $path
            done
            for path in {" ".join(IN_MEMORY)}; do mkdir -p $path; mount -t tmpfs none $path; done
            mount -t sysfs sysfs /sys; mount -t tmpfs none /sys/fs/cgroup
            mkdir -p {CGROUP2}; mount -t cgroup2 none {CGROUP2}
            [ -e {self.program} ] || cp {shlex.quote(str(lab.program))} {self.program}
            sync -f {self.files}
        """

    def in_cgroup(self, *words: str) -> list[str]:
        join = "".join(f"echo $$ >{cgroup}/cgroup.procs && " for cgroup in self.limits.values())
        return super().in_cgroup("sh", "-c", f'{join}exec "$@"', "-", *words)

    def boot(self) -> None:
        self.until_released()
        super().boot()

    def disconnect(self) -> None:
        super().disconnect()
        with suppress(OSError):
            self.tell_file_system(FITHAW)
        self.tell_file_system(FS_SHUTDOWN, WITHOUT_FLUSH)

    def start_service(self) -> None:
        self.spawn(SUPERVISE)

    def supervise(self) -> None:
        """Takes over the service that `cluster create` or `cluster join` has started."""
        self.spawn(f"tail --pid={self.service()} -s 0.2 -f /dev/null; sleep 1; {SUPERVISE}")

    def tell_file_system(self, request: int, argument: int = 0) -> None:
        descriptor = os.open(self.inside(self.files), os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, request, struct.pack("I", argument))
        finally:
            os.close(descriptor)

    def loop_device(self) -> str | None:
        """Goes by the image's inode, because the images of other cells have the same path."""
        image = self.image.stat()
        wanted = [str(image.st_ino), f"{os.major(image.st_dev)}:{os.minor(image.st_dev)}"]
        listed = run("losetup", "-nO", "NAME,BACK-INO,BACK-MAJ:MIN", capture_output=True).stdout
        rows = map(str.split, listed.splitlines())
        return next((Path(row[0]).name for row in rows if row[1:] == wanted), None)

    def until_released(self) -> None:
        until(f"the disk of {self.name} to be released", lambda: not self.loop_device())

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
        filler = self.inside(self.files / "filler")
        with filler.open("wb") as file:
            for step in 1 << 24, 1 << 20, 1 << 12:
                with suppress(OSError):
                    while True:
                        os.posix_fallocate(file.fileno(), filler.stat().st_size, step)
        yield
        filler.unlink()

    @contextmanager
    def read_only_disk(self) -> Iterator[None]:
        """An error makes ext4 refuse all writes. The repair is a reboot with a check."""
        Path(f"/sys/fs/ext4/{self.loop_device()}/trigger_fs_error").write_text("lab")
        yield
        self.power_off()
        self.until_released()
        check_file_system(self.image)

    @contextmanager
    def short_memory(self) -> Iterator[None]:
        """A job floods 16 MiB of page cache from a disk that manages 150 reads a second."""
        memory, disks = self.limits["memory"], self.limits["blkio"]
        device = Path(f"/sys/block/{self.loop_device()}/dev").read_text().strip()
        self.sh(f"dd if=/dev/zero of={self.files}/large bs=1M count=60 conv=fsync")
        (memory / "memory.force_empty").write_text("1")
        used = int((memory / "memory.usage_in_bytes").read_text())
        (memory / "memory.limit_in_bytes").write_text(str(used + (16 << 20)))
        (disks / "blkio.throttle.read_iops_device").write_text(f"{device} 150")
        job = self.spawn(f"while sleep 0.1; do nice -n 19 cat {self.files}/large >/dev/null; done")
        yield
        if self.is_on:
            os.killpg(job.pid, signal.SIGKILL)
        (memory / "memory.limit_in_bytes").write_text("-1")
        (disks / "blkio.throttle.read_iops_device").write_text(f"{device} 0")


class Emulated(Qemu):
    def start_service(self) -> None:
        self.spawn(SUPERVISE, "/var/lib/qctl/service.log")

    def supervise(self) -> None:
        wait = f"while [ -e /proc/{self.service()} ]; do sleep 1; done"
        self.spawn(f"{wait}; {SUPERVISE}", "/var/lib/qctl/service.log")

    @contextmanager
    def throttled(self, reads: int, writes: int) -> Iterator[None]:
        """Limits the system disk to so many requests a second. Zero is no limit."""
        self.monitor(f"block_set_io_throttle root 0 0 0 0 {reads} {writes}")
        yield
        self.monitor("block_set_io_throttle root 0 0 0 0 0 0")

    def slow_disk(self) -> AbstractContextManager[None]:
        return self.throttled(0, 5)

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        self.sh("fallocate -l 1G /filler || :; cat /dev/zero >>/filler || :")
        yield
        self.sh("rm /filler")

    @contextmanager
    def read_only_disk(self) -> Iterator[None]:
        self.sh("mount -o remount,errors=remount-ro /; echo lab >/sys/fs/ext4/vda/trigger_fs_error")
        yield
        self.power_off()
        check_file_system(self.drives["root"])

    @contextmanager
    def short_memory(self) -> Iterator[None]:
        """Leaves 48 MiB, which a job floods from a disk that manages 150 reads a second."""
        self.sh("""
            mkdir /run/hog; mount -t tmpfs -o size=100% none /run/hog
            fallocate -l $(awk '/^MemAvailable/ { print $2 - 49152 }' /proc/meminfo)K /run/hog/all
            while [ -d /run/hog ]; do
                nice -n 19 cat /usr/bin/* >/dev/null || :; sleep 1
            done >/dev/null 2>&1 &
        """)
        with self.throttled(150, 0):
            yield
        self.sh("umount /run/hog; rmdir /run/hog")


Node = Container | Emulated
