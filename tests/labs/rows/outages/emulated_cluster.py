"""Two emulated nodes with multipath LUNs from LIO, a volume each for DRBD, NFS, and libvirt."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import debian
import guests
import image
import nested
from cell_cluster import PATIENCE_S, Cluster
from emulated import ADMIN_NETWORK, SHELL_PORT, Emulated
from lab import WORK, install, until
from machines import ip
from node import Node
from pace import EMULATED

DATA_LUNS, FURTHER_QUORUM_LUNS = [1, 2, 3, 4], [5, 6]
DRBD_PROGRAMS = """sbin/drbdadm sbin/drbdsetup sbin/drbdmeta lib/drbd/drbdadm-84
    lib/drbd/drbdsetup-84""".split()
HOST_PROGRAMS = ["usr/bin/python3", "sbin/ip"]
PYTHON_LIBRARY = "usr/lib/python3.11"
# QEMU writes to the second of the two pipes that it finds under this name.
GUEST_PORT = "/run/guest"
ON_EVERY_MACHINE = f"""
ip link set eth3 up; ip address add {ADMIN_NETWORK}.${{address##*.}}/24 dev eth3
mkdir /dev/shm; mkfifo {GUEST_PORT}.in; ln -s writers {GUEST_PORT}.out
socat TCP-LISTEN:{SHELL_PORT},fork,reuseaddr EXEC:/bin/sh,nofork &
"""
SUPERVISE = """#!/bin/sh
while [ "$1" ] && [ -e /proc/$1 ]; do sleep 1; done
while :; do qctl serve; sleep 1; done
"""
SERVICE_TIMED_OUT = 33


class Array(image.FileServers):
    node_modules = [*image.FileServers.node_modules, "drbd"]


def download() -> tuple[debian.Kernel, Path]:
    """Returns the kernel, and a directory with the files of the machines."""
    install("qemu-system-x86", "busybox-static", "xz-utils", "python3", *nested.PACKAGES)
    packages = debian.programs([*guests.PACKAGES, *image.PACKAGES, "drbd-utils"], "matrix")
    shutil.rmtree(packages / "var", ignore_errors=True)
    return debian.Kernel(Array.suite), packages


def build_image(program: Path) -> Array:
    kernel, packages = download()
    array = Array(DATA_LUNS + FURTHER_QUORUM_LUNS, packages)
    shutil.copy(kernel.vmlinux, WORK)
    guests.build_initrd(kernel.modules(guests.BOOT_MODULES))
    guests.PROGRAMS.extend(image.PROGRAMS + DRBD_PROGRAMS)
    files = array.files | {
        "etc/portals": " ".join(guests.PORTALS.values()),
        "etc/rc": guests.RC.replace("\nrole=", f"{ON_EVERY_MACHINE}role="),
        "bin/supervise": SUPERVISE,
    }
    root = guests.build_root(packages, program, files)
    for name in HOST_PROGRAMS:
        shutil.copy(f"/{name}", root / name)
    guests.copy_libraries(root, HOST_PROGRAMS)
    unused = shutil.ignore_patterns("test", "config-*", "lib2to3", "pydoc_data")
    shutil.copytree(f"/{PYTHON_LIBRARY}", root / PYTHON_LIBRARY, ignore=unused)
    for name in "var/lib/drbd", "usr/local/bin", "srv", "mnt":
        (root / name).mkdir(parents=True)
    (root / "var/lock").symlink_to("/run/lock")
    guests.put_modules(root / "modules/node", kernel.modules(array.node_modules))
    guests.put_modules(root / "modules/array", kernel.modules(array.array_modules))
    nested.add_libvirt(root)
    # The lab starts the service, and the array needs no libvirt.
    init = (root / "init").read_text().replace("[ ! -e /var/lib/qctl/seat.json ]", ":")
    libvirt = "/usr/sbin/libvirtd"
    (root / "init").write_text(init.replace(libvirt, f"[ ! -e /proc/drbd ] || {libvirt}"))
    return array


class EmulatedCluster(Cluster[Emulated]):
    pace = EMULATED
    create_options = "--profile classic"

    def __init__(self, program: Path, quorum: str) -> None:
        self.exports = build_image(program)
        ip(["link add admin up type bridge", f"address add {ADMIN_NETWORK}.100/24 dev admin"])
        super().__init__(program, quorum, [Emulated(1), Emulated(2)])
        self.array = Emulated(guests.ARRAY_NUMBER)
        os.truncate(f"{self.array.host.files}.db", 64 << 20)

    def boot(self) -> list[str]:
        self.array.boot()
        self.exports.export(self.array.host, [node.host for node in self.nodes])
        with ThreadPoolExecutor() as pool:
            list(pool.map(Emulated.boot, self.nodes))
        disks = [self.exports.disk, *(f"/dev/mapper/lun{lun}" for lun in FURTHER_QUORUM_LUNS)]
        return disks[: {"multipath": 1, "three-disks": 3, "witness": 0}[self.quorum]]

    def enter(self, machine: Node, command: str, invitation: str = "") -> None:
        """An emulated service can need longer to start than the command waits."""
        place = f"--name {machine.name} --address {machine.address}"
        machine.sh(f"qctl {command} {place} || [ $? = {SERVICE_TIMED_OUT} ]", invitation)
        if machine in self.nodes:
            joined = "owner", "member"
            until("its role", lambda: machine.api.status().get("role") in joined, PATIENCE_S, 1)

    def keep_evidence(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for console in Path(WORK).glob("*.console"):
            shutil.copy(console, directory)
        super().keep_evidence(directory)

    def remove(self) -> None:
        self.array.power_off()
        super().remove()
