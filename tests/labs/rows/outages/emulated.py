"""A machine with a kernel of its own, for what a container cannot have: LUNs, DRBD and NFS."""

import shlex
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import CompletedProcess

from changes import Client
from guests import HTTP_PORT, Host
from lab import Failed
from machine import NETWORKS
from machines import ip
from node import Node, check_file_system

# The lab's commands and looks at `status` have a network of their own, which no fault touches.
ADMIN_NETWORK = "10.9.0"
SHELL_PORT = 2222
MARK = "--end-of-part--"


class LargeHost(Host):
    root_size = "500M"


class Emulated(Node):
    lan_interface = "eth0"

    def __init__(self, number: int) -> None:
        # Each gets the machine's name, and a line that it has written to /run/writers.
        self.listeners: list[Callable[[str, str], None]] = []
        self.host = host = LargeHost(number, self.hear)
        self.name, self.admin_address = host.name, f"{ADMIN_NETWORK}.{number}"
        self.address = host.address = f"{NETWORKS['lan']}.{number}"
        self.api = Client((self.admin_address, HTTP_PORT))
        admin, card = f"{self.name}-admin", f"{self.name}-card"
        host.options += f" -netdev tap,id=admin,ifname={admin},script=no,downscript=no"
        host.options += " -device virtio-net-pci,netdev=admin,romfile="
        host.options += f",mac=52:54:00:00:09:0{number}"
        # A switch would not forward the oversized packets of segmentation offload.
        host.options += " -global virtio-net-pci.host_tso4=off"
        ip([
            f"tuntap add {admin} mode tap",
            f"link set {admin} master admin up",
            # A tap enforces its MTU in only one direction, so a cable leads from it to the switch.
            f"link add {card} up type bridge",
            f"link set to-{self.name} master {card}",
            f"link add {self.port('lan')} master lan up type veth peer name {self.name}-plug",
            f"link set {self.name}-plug master {card} up",
        ])

    def hear(self, line: str) -> None:
        for listener in self.listeners:
            listener(self.name, line)

    @property
    def is_on(self) -> bool:
        return self.host.process is not None

    def port(self, network: str) -> str:
        return f"{self.name}-lan" if network == "lan" else self.host.cable(int(network[-1]))

    def attempt(self, script: str, stdin: str = "") -> CompletedProcess[str]:
        """Ends at a mark, because a process that the script has started may keep the connection."""
        line = f"printf %s {shlex.quote(stdin)} | sh -ec {shlex.quote(script)} 2>/run/errors.$$; "
        line += f'echo "{MARK}$?{MARK}$(cat /run/errors.$$){MARK}"; rm /run/errors.$$; exit'
        received = b""
        with socket.create_connection((self.admin_address, SHELL_PORT), 240) as connection:
            connection.sendall(f"{line}\n".encode())
            while received.count(MARK.encode()) < 3:
                if not (more := connection.recv(1 << 16)):
                    raise Failed(f"{self.name} has closed the connection: {received!r}")
                received += more
        output, status, errors, _ = received.decode(errors="replace").split(MARK)
        return CompletedProcess(script, int(status), output, errors)

    def boot(self) -> None:
        self.host.boot()
        self.host.sh("true")

    def power_off(self) -> None:
        self.host.take_power()

    def service(self) -> int:
        return int(self.sh("ps -o pid,args | awk '$3 == \"serve\" { print $1; exit }'"))

    def supervise(self, running: int | None = None) -> None:
        self.sh(f"setsid supervise {running or ''} >>/var/lib/qctl/service.log 2>&1 </dev/null &")

    def logs(self) -> str:
        return self.sh("tail -n 400 /var/lib/qctl/service.log; cat /proc/drbd; dmesg | tail -n 200")

    def freeze(self, is_frozen: bool) -> None:
        assert self.host.process
        self.host.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def signal_programs(self, names: set[str], number: signal.Signals) -> None:
        self.sh(f"""
            for file in $(grep -slxF -e {" -e ".join(names)} /proc/[0-9]*/comm); do
                kill -{number.value} $(echo $file | cut -d / -f 3) || :
            done
        """)

    @contextmanager
    def throttled(self, reads: int, writes: int) -> Iterator[None]:
        """Limits the system disk to so many requests a second. Zero is no limit."""
        self.host.tell_monitor(f"block_set_io_throttle root 0 0 0 0 {reads} {writes}")
        yield
        self.host.tell_monitor("block_set_io_throttle root 0 0 0 0 0 0")

    @contextmanager
    def slow_disk(self) -> Iterator[None]:
        with self.throttled(0, 5):
            yield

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
        check_file_system(Path(f"{self.host.files}.root"))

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
