"""What an emulated machine boots: Debian's kernel, busybox, qctl, and what a setup adds."""

import fcntl
import functools
import glob
import os
import shutil
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from pathlib import Path
from subprocess import PIPE
from typing import Any

from matrix.checks import install, run
from matrix.lab import WORK, lab
from matrix.qemu import debian

HTTP_PORT, SHELL_PORT = 8080, 2222
# The machine reports this line when it has booted.
IS_UP = "--up--\n"
HOST_PACKAGES = "qemu-system-x86 busybox-static e2fsprogs xz-utils zstd".split()
BOOT_MODULES = "virtio_pci virtio_blk virtio_net virtio_console crc32c_generic ext4".split()
FOLDERS = "bin proc sys dev run tmp mnt srv etc root usr/local/bin var/lib/qctl var/log".split()
# The packages' settings and rules would start things that the machines do not have.
SKIPPED = shutil.ignore_patterns("share", "hwdb.d", "etc", "var", "rules.d", "network")
FIRST_INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
/busybox mount --move /dev /root/dev
exec /busybox switch_root /root /init
"""
# The kernel's command line sets $host, $number, $address and $cards.
INIT = f"""#!/bin/busybox sh
export PATH=/usr/local/bin:/usr/sbin:/sbin:/usr/bin:/bin QCTL_INITIATOR=iqn.2026-01.test:$host
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t cgroup2 none /sys/fs/cgroup
mount -t tmpfs -o mode=755 run /run; mkdir /run/lock /dev/shm
# With random addresses, QEMU would translate a program again at each start.
echo 0 >/proc/sys/kernel/randomize_va_space
hostname $host; ip link set lo up; index=0
for card in ${{cards//,/ }}; do
    ip link set eth$((index++)) name ${{card%:*}}; ip link set ${{card%:*}} up
    ip address add ${{card#*:}}/24 dev ${{card%:*}}
done
# Only one process can open a port.
mkfifo /run/writers; cat <>/run/writers >$(echo /dev/vport*p1) &
ln -s /dev/vport*p2 /dev/acknowledged
admin=bind=${{card#*:}},fork,reuseaddr,backlog=64
socat TCP-LISTEN:{SHELL_PORT},$admin EXEC:/bin/sh,nofork &
# Each start of qctl is slow under emulation, so the lab asks the service directly.
socat TCP-LISTEN:{HTTP_PORT},$admin UNIX-CONNECT:/run/qctl/qctl.sock 2>/dev/null &
for module in /modules/*; do [ ! -e $module ] || insmod $module; done
/etc/rc
echo {IS_UP.strip()} >/run/writers
[ ! -x /lib/systemd/systemd ] || exec /lib/systemd/systemd --unit=multi-user.target --show-status=no
# A shell reaps orphans only while it waits.
wait
"""
# The program of `EmulatedCluster.add_workload`.
APP = """#!/bin/sh
read -r run </proc/sys/kernel/random/uuid
rm -f /run/pause.$run; mkfifo /run/pause.$run; exec 4<>/run/pause.$run >/run/writers
while echo tick $QCTL_GROUP $QCTL_NODE $run; do read -r -t 0.5 <&4; done
"""
FILES = {"init": INIT, "bin/app": APP, "etc/passwd": "root:x:0:0::/root:/bin/sh\n"}


@dataclass(frozen=True, eq=False)
class Image:
    """Images are added with `+`. Names in a string are separated by white space."""

    # Packages of Debian 12, which are unpacked with their libraries.
    packages: str = ""
    # Files of these packages that `SKIPPED` would leave out.
    kept: str = ""
    # Files, folders or patterns that are copied from this host, and the packages that have them.
    host_files: str = ""
    host_packages: str = ""
    # Modules that each boot loads, and modules that only lie there as /lib/NAME.ko.
    modules: str = ""
    spare_modules: str = ""
    # By their path without the first slash. One that begins with #! is executable.
    files: dict[str, str] = field(default_factory=dict)
    # A script that ends before `boot` returns. It has $host, $number and $address.
    on_boot: str = ""
    # Each gets the folder of the finished root.
    steps: tuple[Callable[[Path], object], ...] = ()
    # The suite of the kernel, if that is not Debian 12.
    suite: str = ""
    # A whole Debian with socat, in place of busybox and `packages`. Its systemd starts last.
    system: Path | None = None

    def __add__(self, other: "Image") -> "Image":
        merged: dict[str, Any] = {
            "files": self.files | other.files,
            "steps": self.steps + other.steps,
            "suite": other.suite or self.suite,
            "system": other.system or self.system,
        }
        texts = (one.name for one in fields(self) if one.name not in merged)
        merged |= {name: f"{getattr(self, name)}\n{getattr(other, name)}" for name in texts}
        return Image(**merged)

    @functools.cached_property
    def kernel(self) -> debian.Kernel:
        return debian.Kernel(self.suite or debian.STABLE)

    def unpacked(self) -> Path:
        return debian.unpacked({"socat", *self.packages.split()})

    def download(self) -> tuple[debian.Kernel, Path]:
        """Fills the cache. It needs the network, so it belongs in a setup's `prepare`."""
        install(*HOST_PACKAGES, *self.host_packages.split())
        debian.CACHE.mkdir(exist_ok=True)
        with (debian.CACHE / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return self.kernel, self.unpacked()

    @functools.cached_property
    def initrd(self) -> Path:
        top = Path(tempfile.mkdtemp(prefix="initrd-", dir=WORK))
        for name in "dev", "root":
            (top / name).mkdir()
        self.put_modules(top, BOOT_MODULES)
        shutil.copy("/bin/busybox", top)
        put_files(top, {"init": FIRST_INIT})
        run("sh", "-c", f"find . | ./busybox cpio -o -H newc >{top}.cpio 2>/dev/null", cwd=top)
        return top.with_suffix(".cpio")

    @functools.cached_property
    def root(self) -> Path:
        root = Path(tempfile.mkdtemp(prefix="root-", dir=WORK))
        root.chmod(0o755)
        if self.system:
            run("cp", "--archive", f"{self.system}/.", root)
        else:
            shutil.copytree(self.unpacked(), root, True, SKIPPED, dirs_exist_ok=True)
        for name in FOLDERS:
            (root / name).mkdir(parents=True, exist_ok=True)
        patterns = f"/bin/busybox /sbin/ip {self.host_files}".split()
        copied = [file for pattern in patterns for file in glob.glob(pattern)]
        debian.copy_from_host(root, copied)
        shutil.copy(lab.program, root / "usr/bin/qctl")
        debian.copy_libraries(root, [lab.program, *map(Path, copied)])
        if not self.system:
            add_links(root)
        self.put_modules(root, self.modules.split())
        for name, code in self.kernel.modules(self.spare_modules.split()).items():
            (root / f"lib/{name}.ko").write_bytes(code)
        kept = {name: (self.unpacked() / name).read_text() for name in self.kept.split()}
        own = {"init": INIT} if self.system else FILES
        put_files(root, own | kept | self.files | {"etc/rc": f"#!/bin/sh\n{self.on_boot}\n"})
        for step in self.steps:
            step(root)
        return root

    def put_modules(self, top: Path, names: list[str]) -> None:
        (top / "modules").mkdir()
        for number, (name, code) in enumerate(self.kernel.modules(names).items()):
            (top / f"modules/{number:03}-{name}.ko").write_bytes(code)


def add_links(root: Path) -> None:
    applets = run("/bin/busybox", "--list", stdout=PIPE).stdout.split()
    links = {f"bin/{name}": "busybox" for name in applets}
    for name, target in (links | {"var/run": "/run", "var/lock": "/run/lock"}).items():
        if not os.path.lexists(root / name):
            (root / name).symlink_to(target)


def put_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        # It may be a link to busybox.
        (root / name).unlink(missing_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)
