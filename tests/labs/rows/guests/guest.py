"""A guest: its files, its group, and what an administrator does to it with virsh."""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shlex import quote
from subprocess import PIPE

from matrix.checks import expect, find, guarantee, run, until
from rows.guests.hosts import SHARED, Host, Site
from rows.guests.observer import IDLE, Observer, boot_sector

OBSERVERS: list[Observer] = []


class Guest:
    """Has a raw image on IDE, and ignores the request to shut down."""

    def __init__(self, site: Site, name: str, is_fast: bool = False, loop: str = IDLE) -> None:
        self.site, self.name = site, name
        self.file, self.image = self.path("xml"), self.path("img")
        self.fence, self.uri = "none", "qemu+tcp://{address}/system"
        # The boots that the row has waited for.
        self.boots = 0
        self.observer = Observer(name, 5000 + len(OBSERVERS))
        OBSERVERS.append(self.observer)
        self.image.write_bytes(boot_sector(is_fast, loop).ljust(1 << 20, b"\0"))
        self.file.write_text(f"""<domain type='qemu'>
            <name>{name}</name><memory unit='MiB'>32</memory>
            <os><type arch='x86_64' machine='pc'>hvm</type></os>
            <devices>
                <disk type='file' device='disk'><driver cache='none'/>
                    <source file='{self.image}'/><target dev='hda'/></disk>
                <controller type='usb' model='none'/><memballoon model='none'/>
                {self.observer.serial_port()}
            </devices>
        </domain>""")

    def __str__(self) -> str:
        return self.name

    def path(self, suffix: str) -> Path:
        return SHARED / f"{self}.{suffix}"

    def edit(self, old: object, new: object) -> None:
        text = self.file.read_text()
        expect(str(old) in text, f"{old} is not in {text}")
        self.file.write_text(text.replace(str(old), str(new), 1))

    def add(self, parent: str, elements: str) -> None:
        self.edit(f"</{parent}>", f"{elements}</{parent}>")

    def unlock(self) -> None:
        """The hosts share one kernel, so QEMU's lock of the image would hide a second instance."""
        self.add("disk", "<shareable/>")

    def creation(self, options: str = "", source: object = None) -> str:
        """Returns the command that creates the group, by default from the guest's file."""
        vm = f"--vm {source or self.file} shared=yes uri={quote(self.uri)} stop_s=1"
        return f"group create {self} {options} --fence {quote(self.fence)} {vm}"

    def create(self, options: str = "--prefer a") -> None:
        self.site.qctl(self.creation(options))
        # A group that keeps failing or moving would be given up.
        self.site.qctl(f"group set {self} moves_max=60")
        self.set("restarts_max=1000")

    def start(self, host: Host | None = None) -> None:
        host = host or self.site.a
        self.create(f"--prefer {host}")
        self.until_boots()
        self.until_runs_on(host)

    def set(self, parameters: str) -> None:
        self.site.qctl(f"resource set {self}.vm {parameters}")

    def move(self, host: Host) -> None:
        self.site.qctl(f"group move {self} {host}")
        self.until_runs_on(host)

    def delete(self) -> None:
        """Ends each row, and so also judges all guests."""
        self.site.qctl(f"group delete {self} --yes")
        for observer in OBSERVERS:
            observer.check_ran_once()

    def until_shows(self, pattern: str, seconds: float = 60) -> re.Match[str]:
        return self.site.until_says(f"group show {self}", pattern, seconds)

    def until_awaits_stranger(self, host: Host) -> None:
        self.until_shows(f"is waiting for the manually started guest on {host}")

    def until_adoptable(self) -> str:
        return self.site.until_accepts(f"group adopt {self} --dry-run")

    def definition(self) -> str:
        return self.site.qctl(f"group definition {self}")

    def until_defines(self, words: str, is_there: bool = True) -> None:
        what = f"a definition {'with' if is_there else 'without'} {words}"
        until(what, lambda: (words in self.definition()) == is_there, 30, 0.3)

    @property
    def host(self) -> Host:
        """The host from which it has sent last."""
        sender = self.observer.numbers[-1].sender
        return next(host for host in self.site.hosts if host.address == sender)

    def until_runs_on(self, *hosts: Host) -> None:
        addresses = [host.address for host in hosts]
        what = f"{self} to run on {' or '.join(map(str, hosts))}"
        until(what, lambda: self.observer.present_sender() in addresses, 90)

    def until_boots(self) -> None:
        self.boots += 1
        until(f"boot {self.boots} of {self}", lambda: self.observer.boots() >= self.boots)

    def check_no_boot(self) -> None:
        """Fails if it has booted more often than the row has waited for."""
        seen = self.observer.boots()
        guarantee(seen == self.boots, f"{self} has booted {seen} times, and not {self.boots}")

    def crash(self) -> None:
        self.host.sh(f"kill -KILL {self.host.process_of(self.name)}")

    def virsh(self, command: str, arguments: str = "") -> str:
        return self.host.virsh(f"{command} {self} {arguments}")

    def send_by_hand(self, target: Host, options: str = "") -> None:
        # libvirt refuses a guest while it cleans up after the previous one. A move ends earlier.
        until(f"{target} to forget {self}", lambda: not target.succeeds(f"virsh domstate {self}"))
        uris = f"qemu+tcp://{target.address}/system tcp://{target.address}"
        self.virsh(f"migrate --live --unsafe {options}", uris)
        self.until_runs_on(target)

    def migrate_by_hand(self, target: Host) -> None:
        self.send_by_hand(target)
        self.until_awaits_stranger(target)

    def migrate_unheard(self, target: Host) -> None:
        """Leaves the service of the target stopped."""
        report = f"a node to report the guest that was migrated by hand from {self.host}"
        self.site.stop_service(target)
        self.send_by_hand(target)
        self.until_shows(f"is waiting for {report}")


class Writer(Guest):
    """Has a qcow2 image on virtio. The lab writes and flushes numbered blocks through that device.

    After every boot, all these blocks must be in the image that the guest has then.
    """

    def __init__(self, site: Site, name: str) -> None:
        super().__init__(site, name)
        raw, self.image, self.blocks = self.image, self.path("qcow2"), 0
        os.truncate(raw, 8 << 20)
        run("qemu-img", "convert", "-O", "qcow2", raw, self.image)
        self.edit(raw, self.image)
        self.edit("<driver ", "<driver name='qemu' type='qcow2' ")
        self.edit("dev='hda'", "dev='vda' bus='virtio'")
        self.add("domain", "<features><acpi/></features>")

    def write(self, extent: str) -> None:
        device = "/machine/peripheral/virtio-disk0/virtio-backend"
        for command in f"write {extent}", "flush":
            self.virsh("qemu-monitor-command", f"--hmp 'qemu-io -d {device} \"{command}\"'")

    def write_block(self) -> None:
        self.write(block(self.blocks))
        self.blocks += 1

    def present_image(self) -> str:
        return find(r"^ *vda +(.*)", self.virsh("domblklist"))[1]

    def check_blocks(self) -> None:
        image = self.present_image()
        reads = (f"--cmd=read -q {block(number)}" for number in range(self.blocks))
        command = ["qemu-io", "--read-only", "--force-share", *reads, image]
        is_whole = subprocess.run(command).returncode == 0
        guarantee(is_whole, f"{self} has lost flushed blocks: it runs on {image}")

    def until_boots_with_blocks(self) -> None:
        self.until_boots()
        self.until_shows("is online")
        self.check_blocks()

    def crash_and_compare(self) -> None:
        self.crash()
        self.until_boots_with_blocks()

    def lose_and_compare(self) -> None:
        self.host.power_off()
        self.until_boots_with_blocks()
        self.site.heal()

    def snapshot(self, suffix: str) -> None:
        overlay = quote(f"vda,file={self.path(suffix)}")
        self.virsh("snapshot-create-as", f"--disk-only --atomic --no-metadata --diskspec {overlay}")

    def commit(self) -> None:
        self.virsh("blockcommit", "vda --active --pivot --wait")

    def copy_disk(self, suffix: str) -> None:
        self.virsh("blockcopy", f"vda {self.path(suffix)} --format qcow2 --wait --pivot")

    def revert(self) -> None:
        """Destroys the first block, and reverts that. A pause keeps the numbers in sequence."""
        self.host.virsh(f"'suspend {self}; snapshot-create-as {self} point'")
        self.write("-P 0 1M 4096")
        self.virsh("snapshot-revert", "point --running")
        self.virsh("snapshot-delete", "point")

    def request_backup(self, scratch: object) -> None:
        request = f"""<domainbackup mode='pull'><server transport='unix' socket='/run/{self}.nbd'/>
            <disks><disk name='vda' type='file'><scratch file='{scratch}'/></disk></disks>
            </domainbackup>"""
        self.host.virsh(f"backup-begin {self} /dev/stdin", request)

    def begin_backup(self, suffix: str = "scratch") -> None:
        self.request_backup(self.path(suffix))
        self.site.until_says(f"group move {self} --dry-run", "would fail now.*backup job")


def block(number: int) -> str:
    return f"-P {number % 255 + 1} {(1 << 20) + number * 4096} 4096"


@contextmanager
def locked(image: Path) -> Iterator[None]:
    with subprocess.Popen(["qemu-io", image], stdin=PIPE, stdout=PIPE) as holder:
        # It prompts when it has the lock, and ends with its input.
        expect(holder.stdout and holder.stdout.read(1), f"qemu-io cannot lock {image}")
        yield
