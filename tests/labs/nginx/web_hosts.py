"""Three hosts with Debian 12, systemd and nginx, and their disk: as containers, or emulated."""

import base64
import os
import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

import debian
import guests
from address_judge import LAN, mac
from guest import script
from guests import ARRAY_NUMBER, FABRICS, PORTALS, Host
from lab import WORK, expect, run, say, until
from machines import CGROUP2, ip
from manual_pages import ROOT
from transports import Iscsi

# The array has number 3.
NUMBERS = [1, 2, 4]
SYSTEM = Path(WORK) / "root"
CACHED_SYSTEM = debian.CACHE / "nginx/files"
PACKAGES = "systemd-sysv,dbus,udev,kmod,iproute2,procps,open-iscsi,multipath-tools,nginx-light,curl"
URL = f"iscsi://{PORTALS[1]}/iqn.2026-01.local.qctl:disk/0"
# An emulated host boots much faster without these.
MASKED = """timers.target getty.target e2scrub_reap.service dbus.service dbus.socket
    modprobe@.service systemd-logind.service systemd-udev-trigger.service systemd-sysusers.service
    systemd-modules-load.service systemd-random-seed.service systemd-update-utmp.service
    systemd-update-utmp-runlevel.service dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount
    sys-kernel-tracing.mount""".split()
INIT = f"""#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc
# With random addresses, QEMU would translate a program again at each start.
echo 0 >/proc/sys/kernel/randomize_va_space
for module in /modules/*; do insmod $module; done
echo $host >/etc/hostname
echo InitiatorName=iqn.2026-01.test:$host >/etc/iscsi/initiatorname.iscsi
card=0
for network in {LAN} {" ".join(FABRICS.values())}; do
    ip address add $network.${{address##*.}}/24 dev eth$card; ip link set eth$card up
    card=$((card + 1))
done
exec /lib/systemd/systemd --unit=multi-user.target --show-status=no
"""
SHELL = """#!/bin/sh
exec 3<>"$(echo /dev/vport*p1)"
echo @@0 >&3
while read -r line <&3; do sh -c "$line" >&3 2>&1 3>&- </dev/null; echo "@@$?" >&3; done
"""
MULTIPATH = f"""defaults {{
    find_multipaths greedy
}}
overrides {{
    no_path_retry queue
}}
multipaths {{
    multipath {{
        wwid 36001405{"5a0001":0<25}
        alias data
    }}
}}
"""


def download(is_emulated: bool) -> None:
    """Fills the cache of packages. That needs the machine's network, which the lab then leaves."""
    if is_emulated:
        debian.Kernel(Iscsi.suite)
        debian.programs(guests.PACKAGES)
    stamp = CACHED_SYSTEM.with_name("unpacked")
    if not stamp.exists() or stamp.read_text() != PACKAGES:
        shutil.rmtree(CACHED_SYSTEM, ignore_errors=True)
        CACHED_SYSTEM.mkdir(parents=True)
        options = "--variant=minbase", f"--include={PACKAGES}"
        run("debootstrap", *options, "bookworm", CACHED_SYSTEM, stdout=subprocess.DEVNULL)
        stamp.write_text(PACKAGES)


def build_system(program: Path) -> None:
    """Makes the hosts' root, with the program and the unit of qctl's package."""
    run("cp", "--archive", CACHED_SYSTEM, SYSTEM)
    shutil.rmtree(SYSTEM / "var/cache/apt")
    (SYSTEM / "etc/machine-id").write_text("")
    shutil.copy(program, SYSTEM / "usr/bin/qctl")
    shutil.copy(ROOT / "cli/dist/qctl-run@.service", SYSTEM / "usr/lib/systemd/system")


class WebHost(ABC):
    number: int
    # Whether the host's files outlast a loss of power.
    has_system_disk: bool

    @abstractmethod
    def sh(self, commands: str) -> str:
        """Runs commands until one fails, and returns their output."""

    @abstractmethod
    def boot(self) -> None: ...

    @abstractmethod
    def take_power(self) -> None: ...

    @abstractmethod
    def set_paused(self, is_paused: bool) -> None: ...

    @abstractmethod
    def set_carrier(self, is_up: bool) -> None: ...

    @abstractmethod
    def cables(self) -> dict[int, str]:
        """Returns the host's port on each storage fabric."""


class Container(WebHost):
    has_system_disk = False

    def __init__(self, number: int) -> None:
        self.number, self.folder = number, Path(WORK) / f"host{number}"
        self.port = f"to-{number}"
        self.process: subprocess.Popen[bytes] | None = None
        (self.folder / "state").mkdir(parents=True)

    def sh(self, commands: str) -> str:
        enter = "nsenter", f"--target={self.systemd}", "--all"
        join = "echo 0 >/sys/fs/cgroup/init.scope/cgroup.procs"
        done = subprocess.run(
            [*enter, "sh", "-ec", f"exec 2>&1 </dev/null; {join}\n{commands}"],
            capture_output=True, text=True, timeout=200, env={"PATH": "/usr/sbin:/usr/bin"},
        )
        expect(done.returncode == 0, f"{commands}, on host {self.number}: {done.stdout}")
        return done.stdout

    def boot(self) -> None:
        up = self.folder / "up"
        up.unlink(missing_ok=True)
        command = f"hostname host{self.number}; touch {up}; exec sleep infinity"
        self.process = subprocess.Popen(
            [ROOT / "quorum/tests/kinds_unit/host.sh", self.folder, "sh", "-c", command],
            env=os.environ | {"HOST_SYSTEM": str(SYSTEM), "HOST_SECONDS": "0"},
            stderr=subprocess.DEVNULL,
        )
        self.cgroup = Path(CGROUP2) / f"systemd-host-{self.process.pid}"
        until(f"host {self.number} to boot", up.exists)
        procs = self.cgroup / "init.scope/cgroup.procs"
        self.systemd = run("pgrep", "-xo", "systemd", "--ns", procs.read_text().split()[-1],
                           "--nslist", "pid", capture_output=True).stdout.strip()
        peer = f"up type veth peer netns {self.systemd} name"
        ip([
            f"link add {self.port} master lan {peer} eth0 address {mac(self.number)}",
            f"link add {self.cables()[1]} master fabric1 {peer} eth1 address {mac(self.number)}",
        ])
        self.sh(f"""
            ip address add {LAN}.{self.number}/24 dev eth0; ip link set eth0 up
            ip address add {FABRICS[1]}.{self.number}/24 dev eth1; ip link set eth1 up
            mkdir -p /var/lib/qctl; mount --bind {self.folder}/state /var/lib/qctl
        """)

    def take_power(self) -> None:
        if self.process:
            (self.cgroup / "cgroup.freeze").write_text("1")
            ip([f"link delete {port}" for port in (self.port, self.cables()[1])])
            (self.cgroup / "cgroup.kill").write_text("1")
            self.process.wait()
            self.process = None

    def set_paused(self, is_paused: bool) -> None:
        """The kernel is shared and would still answer, so the host also leaves the switch."""
        if is_paused:
            (self.cgroup / "cgroup.freeze").write_text("1")
            ip([f"link set {self.port} nomaster"])
        else:
            ip([f"link set {self.port} master lan"])
            (self.cgroup / "cgroup.freeze").write_text("0")

    def set_carrier(self, is_up: bool) -> None:
        ip([f"link set {self.port} {'up' if is_up else 'down'}"])

    def cables(self) -> dict[int, str]:
        return {1: f"cable-{self.number}"}


class LargeHost(Host):
    root_size = "700M"


class Emulated(WebHost):
    has_system_disk = True

    def __init__(self, number: int) -> None:
        self.number, self.host = number, LargeHost(number, print)

    def sh(self, commands: str) -> str:
        encoded = base64.b64encode(commands.encode()).decode()
        return str(self.host.run(f'sh -ec "$(echo {encoded} | base64 -d)"'))

    def boot(self) -> None:
        self.host.boot()

    def take_power(self) -> None:
        self.host.take_power()

    def set_paused(self, is_paused: bool) -> None:
        assert self.host.process
        self.host.process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def set_carrier(self, is_up: bool) -> None:
        self.host.tell_monitor(f"set_link lan {'on' if is_up else 'off'}")

    def cables(self) -> dict[int, str]:
        return {path: self.host.cable(path) for path in FABRICS}


Site = tuple[list[WebHost], subprocess.Popen[bytes]]


def containers(program: Path, stack: ExitStack) -> Site:
    """Returns the hosts, and the process that serves their `iscsi://` disk."""
    build_system(program)
    guests.build_fabrics()
    ip([f"address add {PORTALS[1]}/24 dev fabric1", "link set fabric1 address 02:00:00:00:01:00"])
    serve = f"target serve --accept-no-authentication --urgent --file {WORK}/disk --size 64MiB"
    words = [str(program), *serve.split(), "--listen", PORTALS[1]]
    target = stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL))
    stack.callback(target.kill)
    hosts: list[WebHost] = [Container(number) for number in NUMBERS]
    for host in hosts:
        stack.callback(host.take_power)
        host.boot()
    return hosts, target


def emulated(program: Path, stack: ExitStack) -> Site:
    """Returns the hosts, and the process of san-lab's array. They see /dev/mapper/data."""
    iscsi, kernel = Iscsi(), debian.Kernel(Iscsi.suite)
    shutil.copy(kernel.vmlinux, WORK)
    guests.build_initrd(kernel.modules(guests.BOOT_MODULES))
    guests.build_root(debian.programs(guests.PACKAGES), program, {})
    guests.put_modules(SYSTEM / "modules/array", kernel.modules(iscsi.array_modules))
    guests.build_fabrics()
    array = Host(ARRAY_NUMBER, print)
    # LIO's PREEMPT spins until its victim's own reservation command has ended, which needs a CPU.
    array.options += " -smp 2"
    ip([f"link set to-{array.name} nomaster"])
    stack.callback(array.take_power)
    array.boot()

    shutil.rmtree(SYSTEM)
    build_system(program)
    guests.put_modules(SYSTEM / "modules", kernel.modules(iscsi.node_modules))
    script(SYSTEM / "init", INIT)
    script(SYSTEM / "usr/bin/lab-shell", SHELL)
    (SYSTEM / "etc/multipath.conf").write_text(MULTIPATH)
    (SYSTEM / "etc/udev/rules.d/80-net-setup-link.rules").touch()
    units = SYSTEM / "etc/systemd/system"
    (units / "lab.service").write_text("[Service]\nExecStart=/usr/bin/lab-shell\n")
    (units / "multi-user.target.wants/lab.service").symlink_to("../lab.service")
    shutil.rmtree(SYSTEM / "usr/lib/systemd/system-generators")
    for name in MASKED:
        (units / name).symlink_to("/dev/null")
    hosts = [Emulated(number) for number in NUMBERS]
    for host in hosts:
        stack.callback(host.take_power)
        host.boot()
    iscsi.export(array, [host.host for host in hosts])
    say("the array exports the disk")
    for host in hosts:
        host.sh(f"""
            for portal in {" ".join(PORTALS.values())}; do
                node="iscsiadm -m node -T {iscsi.TARGET} -p $portal"
                $node -o new; $node -o update -n node.startup -v automatic; $node --login
            done
        """)
    for host in hosts:
        host.sh("until dmsetup status data | grep -q ':[0-9]* A .*:[0-9]* A '; do sleep 1; done")
        host.sh("udevadm settle")
    say("each host has two paths")
    assert array.process
    return list(hosts), array.process
