"""The hosts of the guests.

MODULAR=$(tests/labs/modular-libvirt) gives them libvirt's modular daemons instead of libvirtd.
"""

import os
import re
import shutil
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from matrix.checks import ROOT, expect, run, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.rows import setup
from matrix.systemd import Systemd

SHARED = WORK / "shared"
MODULAR = os.environ.get("MODULAR")
# The daemon that runs the guests, the one that listens on TCP, and the sockets that a host starts.
DAEMON, PROXY = ("virtqemud", "virtproxyd") if MODULAR else ("libvirtd", "libvirtd")
DRIVERS = "virtqemud virtnetworkd virtstoraged virtsecretd" if MODULAR else "libvirtd libvirtd-ro"
SOCKETS = " ".join(f"{name}.socket" for name in [*DRIVERS.split(), f"{PROXY}-tcp"])
PACKAGES = """qemu-system-x86 qemu-utils libvirt-daemon-system libvirt-clients dbus openssh-client
    openssh-server openssl ovmf swtpm swtpm-tools""".split()

INSTALL = f"""
    mkdir -p /etc/libvirt/hooks /var/lib/libvirt/swtpm {SHARED}/tpm
    mount --bind {SHARED}/tpm /var/lib/libvirt/swtpm
    rm -f /etc/libvirt/qemu/networks/autostart/*
    printf '%s\\n' 'auth_tcp = "none"' 'host_uuid_source = "machine-id"' |
        tee -a /etc/libvirt/{DAEMON}.conf >>/etc/libvirt/virtproxyd.conf
    printf '%s\\n' 'security_driver = "none"' 'namespaces = []' 'remember_owner = 0' \
        'user = "root"' 'group = "root"' 'swtpm_user = "root"' 'swtpm_group = "root"' \
        >>/etc/libvirt/qemu.conf
    echo 'LIBVIRTD_ARGS=""' >/etc/default/libvirtd
    mv /usr/bin/qemu-system-x86_64 /usr/bin/qemu-real
    if [ -d {SHARED}/modular ]; then
        systemctl mask --now libvirtd libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket
        cp -r {SHARED}/modular/* /
    fi
"""
# libvirt makes no scope where cgroup2 has no controllers, so this hook makes one.
HOOK = """#!/bin/sh
[ "$1 $2" != 'sluggish release' ] || sleep 3
[ "$2" = started ] || exit 0
pid=$(cat "/run/libvirt/qemu/$1.pid")
grep --quiet '^0::.*machine-qemu' "/proc/$pid/cgroup" && exit 0
scope=/sys/fs/cgroup/guests/machine-qemu-$1-$pid.scope/libvirt
mkdir -p "$scope" && echo "$pid" >"$scope/cgroup.procs"
"""


class Host(Systemd):
    """The host c lacks the instruction popcnt, and the hook, so it freezes guests by signals."""

    def __init__(self, name: str, number: int, networks: tuple[str, ...]) -> None:
        super().__init__(name, number, networks)
        self.kept.append("/var/cache/libvirt")
        # The service brings the other units.
        self.units = [ROOT / "cli/dist/qctl.service"]
        self.after_boot = INSTALL

    def __str__(self) -> str:
        return self.name

    def boot(self) -> None:
        super().boot()
        # All processors lack svm, as Intel's do.
        lacks = "-global max-x86_64-cpu.svm=off -global qemu64-x86_64-cpu.svm=off"
        if self.name == "c":
            lacks += " -global max-x86_64-cpu.popcnt=off"
        else:
            self.write("/etc/libvirt/hooks/qemu", HOOK)
        self.write("/usr/bin/qemu-system-x86_64", f'#!/bin/sh\nexec qemu-real "$@" {lacks}\n')
        self.sh(f"systemctl start {SOCKETS} virtlogd.socket")

    def virsh(self, line: str, stdin: str = "") -> str:
        return self.sh(f"LC_ALL=C.UTF-8 virsh -q {line}", stdin)

    def defines(self, guest: str) -> bool:
        return self.inside(f"/etc/libvirt/qemu/{guest}.xml").exists()

    def process_of(self, guest: str) -> int:
        return int(self.sh(f"cat /run/libvirt/qemu/{guest}.pid"))

    def until_lacks(self, guest: str) -> None:
        file = f"/run/libvirt/qemu/{guest}.pid"
        until(f"{guest} to end on {self}", lambda: not self.succeeds(f"test -e {file}"), 60)

    def start_stranger(self, name: str, elements: str = "") -> None:
        """The guest has no disk, so no lock of an image keeps the cluster from booting a twin."""
        definition = f"""<domain type='qemu'><name>{name}</name>{elements}
            <memory unit='MiB'>16</memory><os><type machine='pc'>hvm</type></os><devices>
            <controller type='usb' model='none'/><memballoon model='none'/></devices></domain>"""
        self.virsh("create /dev/stdin", definition)

    def tc(self, *lines: str) -> None:
        # This also works while the host shuts down.
        run("tc", "-netns", self.name, "-batch", "-", input="\n".join(lines) + "\n")

    @contextmanager
    def throttled(self) -> Iterator[None]:
        """What goes to the ports of direct migrations leaves at 12 kB/s."""
        ports = "match ip dport 49152 0xffc0 match ip protocol 6 0xff"
        self.tc(
            "qdisc add dev lan root handle 1: htb",
            "class add dev lan parent 1: classid 1:1 htb rate 100kbit quantum 1500",
            f"filter add dev lan parent 1: protocol ip u32 {ports} flowid 1:1",
        )
        yield
        self.tc("qdisc delete dev lan root")


class Site:
    """The cluster, and the commands of its operator."""

    def __init__(self, cluster: Cluster[Host]) -> None:
        self.cluster, self.hosts = cluster, cluster.nodes
        self.a, self.b, self.c = self.hosts
        # The hosts that are on, but whose service a row has stopped.
        self.silent: set[Host] = set()

    @property
    def asked(self) -> Host:
        return self.cluster.other(*self.silent)

    def qctl(self, line: str, stdin: str = "") -> str:
        return self.asked.qctl(line, stdin)

    def says(self, line: str, pattern: str) -> re.Match[str]:
        return self.asked.says(line, pattern)

    def until_says(self, line: str, pattern: str, seconds: float = 60) -> re.Match[str]:
        return self.asked.until_says(line, pattern, seconds)

    def refuses(self, line: str, pattern: str) -> None:
        self.asked.refuses(line, pattern)

    def until_accepts(self, line: str) -> str:
        return until(f"qctl {line}", lambda: self.qctl(line) or "done", 60, 0.3)

    def until_unwell(self, pattern: str) -> None:
        until("a problem", lambda: self.asked.refuses("status", pattern), 60, 0.3)

    def until_well(self) -> None:
        def is_well() -> bool:
            status = self.qctl("status")
            expect(not re.search("live migration to|moving live", status), status)
            return True

        until("a healthy cluster without a migration", is_well, 90, 0.3)

    def stop_service(self, host: Host) -> None:
        self.silent.add(host)
        host.sh("systemctl stop qctl")

    def start_service(self, host: Host) -> None:
        host.sh("systemctl start qctl")
        self.silent.discard(host)

    def heal(self) -> None:
        self.cluster.heal()
        self.until_well()


@setup(packages=PACKAGES)
def libvirt() -> Site:
    # Before Linux 6.6, QEMU cannot bypass the cache for an image in memory.
    folder = lab.cleanup.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))
    run("mount", "--mkdir", "--bind", folder, SHARED)
    if MODULAR:
        shutil.copytree(MODULAR, SHARED / "modular")
    cluster = build(Host)
    # libvirt examines QEMU at its first request, which keeps the processors busy.
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.virsh("version"), cluster.nodes))
    cluster.form()
    return Site(cluster)
