"""A machine with a kernel of its own, for what a container cannot have: LUNs, DRBD and NFS.

It has busybox and no systemd, and sees none of this host's files. A loss of power loses what was
not flushed. The lab's commands travel on a network of their own, which no fault touches.
"""

import functools
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from subprocess import DEVNULL

from matrix import network
from matrix.api import Client
from matrix.cgroup import cgroup_of_lab
from matrix.checks import Failed, expect, run, until
from matrix.machine import Machine
from matrix.qemu.image import HTTP_PORT, IS_UP, SHELL_PORT, Image

MARK = "--end-of-part--"
COMMAND_S = 300
# The older board `pc` computes the interrupt of each device in ACPI, which takes seconds.
# A real switch would not forward the oversized packets of segmentation offload.
HARDWARE = """-M q35,sata=off,smbus=off,smm=off,vmport=off,hpet=off -bios qboot.rom -accel tcg
    -m 768 -cpu qemu64,+rdrand -nodefaults -no-user-config -display none -no-reboot
    -device virtio-serial-pci -global virtio-net-pci.host_tso4=off"""
KERNEL_OPTIONS = """console=ttyS0 loglevel=4 panic=-1 mitigations=off nokaslr no_timer_check
    cryptomgr.notests audit=0 apparmor=0 random.trust_cpu=on tsc=reliable net.ifnames=0"""


@functools.cache
def connect_lab() -> None:
    own = network.address("admin", network.CLIENT_NUMBER)
    network.ip(f"address add {own}/24 dev {network.switch('admin')}")


class Qemu(Machine):
    def __init__(
        self, name: str, number: int, image: Image, networks: tuple[str, ...] = ("lan",)
    ) -> None:
        self.process: subprocess.Popen[bytes] | None = None
        super().__init__(name, number, networks)
        self.cards, self.admin_address = (*networks, "admin"), self.address_on("admin")
        self.api = Client((self.admin_address, HTTP_PORT))
        # Further options of QEMU for the next boot, such as a watchdog device.
        self.options = ""
        # Each gets the lines that the machine writes to /run/writers or /dev/acknowledged.
        # Only one process can open the latter, but no relay delays its lines.
        self.listeners: list[Callable[[str], object]] = []
        self.readers: list[threading.Thread] = []
        self.is_up = threading.Event()
        self.console = self.directory / "console"
        self.firmware = f"-kernel {image.kernel.vmlinux} -initrd {image.initrd}"
        # The files of /dev/vda, /dev/vdb and so on, by their names in QEMU's monitor.
        self.drives = {"root": self.directory / "root"}
        used_mib = int(subprocess.check_output(["du", "-sm", image.root]).split()[0])
        size = f"{used_mib * 5 // 4 + 250}M"
        run("mkfs.ext4", "-q", "-d", image.root, self.drives["root"], size, stdout=DEVNULL)
        connect_lab()
        for card in self.cards:
            self.add_cable(card)

    def add_cable(self, name: str) -> None:
        """A tap enforces its MTU in only one direction, so a veth leads from it to the switch."""
        tap, card, plug = (f"{part}{self.number}-{name}" for part in ("tap", "card", "plug"))
        network.ip(
            # Otherwise the lab would answer here, on the machine's side of the cable.
            f"link add {card} up arp off type bridge",
            f"tuntap add {tap} mode tap",
            f"link add {self.port(name)} master {network.switch(name)} up type veth peer {plug}",
            *(f"link set {end} master {card} up" for end in (tap, plug)),
        )

    def add_drive(self, name: str, mebibytes: int) -> None:
        """From the next boot on, the machine has a further blank disk."""
        self.drives[name] = self.directory / name
        run("truncate", f"--size={mebibytes}M", self.drives[name])

    @property
    def is_on(self) -> bool:
        """A reset or a panic switches the machine off."""
        process = self.process
        return process is not None and process.poll() is None

    def command_line(self, ports: list[int]) -> list[str]:
        words = f"""qemu-system-x86_64 {HARDWARE} {self.firmware} {self.options}
            -chardev file,id=console,path={self.console},append=on -serial chardev:console
            -monitor unix:{self.directory}/monitor,server=on,wait=off"""
        for name in self.cards:
            words += f"""
                -netdev tap,id={name},ifname=tap{self.number}-{name},script=no,downscript=no
                -device virtio-net-pci,netdev={name},romfile=,mac={network.mac(name, self.number)}
            """
        for name, file in self.drives.items():
            words += f" -drive file={file},format=raw,if=virtio,id={name}"
        for number, port in enumerate(ports, 1):
            words += f" -chardev socket,id=p{number},fd={port}"
            words += f" -device virtserialport,chardev=p{number},nr={number}"
        mhz = re.findall(r"cpu MHz\s*: (\S+)", Path("/proc/cpuinfo").read_text())[0]
        cards = ",".join(f"{name}:{self.address_on(name)}" for name in self.cards)
        options = f"""{KERNEL_OPTIONS} tsc_early_khz={float(mhz) * 1000:.0f}
            host={self.name} number={self.number} address={self.address} cards={cards}"""
        return [*words.split(), "-append", " ".join(options.split())]

    def boot(self) -> None:
        self.power_off()
        self.is_up.clear()
        pairs = [socket.socketpair() for _ in range(2)]
        ports = [theirs.fileno() for _, theirs in pairs]
        self.process = subprocess.Popen(
            self.command_line(ports), stdin=DEVNULL, pass_fds=ports, start_new_session=True
        )
        # The runner empties this cgroup even if the lab is killed.
        (cgroup := cgroup_of_lab(os.getpid()) / self.name).mkdir(parents=True, exist_ok=True)
        (cgroup / "cgroup.procs").write_text(str(self.process.pid))
        self.readers = [threading.Thread(target=self.read, args=[ours]) for ours, _ in pairs]
        for reader, (_, theirs) in zip(self.readers, pairs, strict=True):
            theirs.close()
            reader.start()
        until(f"{self.name} to boot", lambda: self.is_up.is_set() or not self.is_on, COMMAND_S)
        expect(self.is_on, f"{self.name} does not boot")
        until(f"the shell of {self.name} to listen", lambda: self.succeeds("true"))

    def read(self, port: socket.socket) -> None:
        with port, suppress(ConnectionError):
            for line in port.makefile(errors="replace"):
                if line == IS_UP:
                    self.is_up.set()
                elif line.endswith("\n"):
                    for listener in self.listeners:
                        listener(line)

    def power_off(self) -> None:
        """Returns when the listeners have got the machine's last lines."""
        if self.process:
            self.process.kill()
            self.process.wait()
        for reader in self.readers:
            reader.join()

    def freeze(self, is_frozen: bool) -> None:
        assert self.process, f"{self.name} is off"
        self.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Uses files and marks, because the script may leave processes in the background."""
        line = f"printf %s {shlex.quote(stdin)} | sh -ec {shlex.quote(script)} "
        line += f">/run/output.$$ 2>/run/errors.$$; printf %s $?{MARK}; "
        for file in "/run/output.$$", "/run/errors.$$":
            line += f"cat {file}; rm {file}; printf %s {MARK}; "
        received, end = b"", time.monotonic() + COMMAND_S
        try:
            with socket.create_connection((self.admin_address, SHELL_PORT), COMMAND_S) as shell:
                shell.sendall(f"{line}exit\n".encode())
                shell.settimeout(1)
                while received.count(MARK.encode()) < 3:
                    is_waiting = self.is_on and time.monotonic() < end
                    expect(is_waiting, f"{self.name} has not finished: {script}")
                    with suppress(TimeoutError):
                        expect(more := shell.recv(1 << 16), f"{self.name} has hung up: {script}")
                        received += more
        except OSError as error:
            raise Failed(f"{self.name} does not answer: {error}") from None
        status, output, errors, _ = received.decode(errors="replace").split(MARK)
        return subprocess.CompletedProcess(script, int(status), output, errors)

    def spawn(self, script: str, log: str = "/var/log/spawned") -> None:
        self.sh(f"setsid sh -c {shlex.quote(script)} >>{log} 2>&1 </dev/null &")

    def start_service(self) -> None:
        noun = "witness" if self.is_witness else ""
        self.spawn(f"exec qctl {noun} serve", "/var/lib/qctl/service.log")

    def service(self) -> int:
        return int(self.sh("ps -o pid,args | awk '$3 == \"serve\" { print $1; exit }'"))

    def signal_programs(self, names: set[str], number: signal.Signals) -> None:
        self.sh(f"""
            for file in $(grep -slxF -e {" -e ".join(names)} /proc/[0-9]*/comm); do
                kill -{number.value} $(echo $file | cut -d / -f 3) || :
            done
        """)

    def monitor(self, command: str) -> None:
        """Gives QEMU's monitor a command, such as `block_resize db 64M`."""
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(f"{self.directory}/monitor")
            monitor.sendall(f"{command}\n".encode())
            output = b""
            while output.count(b"(qemu)") < 2 and (more := monitor.recv(4096)):
                output += more

    @contextmanager
    def unplugged(self, *names: str) -> Iterator[None]:
        def set_links(state: str) -> None:
            for name in (names or self.networks) if self.is_on else ():
                self.monitor(f"set_link {name} {state}")

        with super().unplugged(*names):
            set_links("off")
            yield
        set_links("on")

    def logs(self) -> str:
        return self.attempt("""
            tail -n 400 /var/lib/qctl/service.log /var/log/* /proc/drbd 2>/dev/null || :
            dmesg | tail -n 300
            for task in /proc/[0-9]*; do
                ! grep -q 'State:.D' $task/status || cat $task/comm $task/stack || :
            done
        """).stdout

    def report(self, folder: Path) -> None:
        if self.console.exists():
            shutil.copy(self.console, folder / f"{self.name}.console")
        super().report(folder)
