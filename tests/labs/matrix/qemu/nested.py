"""libvirt in an emulated machine, and a guest that counts on its disk.

The guest's image is /web.img. Its reports reach the machine's listeners.
"""

import re
from pathlib import Path

from matrix.checks import run
from matrix.lab import WORK
from matrix.qemu.image import Image

# Prints "r" and the number in the second sector, then "w" and each number that it has written,
# about once a second.
BOOT_SECTOR = """
    .code16
    .intel_syntax noprefix
    xor ax, ax; mov ds, ax; mov es, ax; sti
    mov bx, 0x8000; mov ax, 0x0201; mov si, 'r'
transfer:
    mov cx, 2; mov dx, 0x80; int 0x13; jc failed
    mov dx, 0x3f8; mov ax, si; out dx, al
    mov di, [bx]; mov cx, 16
digit:
    shl di, 1; mov al, '0'; adc al, 0; out dx, al; loop digit
    mov al, 10; out dx, al
    .rept 16; hlt; .endr
    inc word ptr [bx]; mov ax, 0x0301; mov si, 'w'; jmp transfer
failed:
    hlt; jmp failed
    .org 510
    .word 0xaa55
    .org 0x100000
"""
DEFINITION = """<domain type='qemu'>
  <name>web</name><memory unit='MiB'>8</memory><os><type>hvm</type></os>
  <devices>
    <disk {source}<driver cache='directsync'/><target dev='vda'/></disk>
    <controller type='usb' model='none'/><memballoon model='none'/>
    <serial type='pipe'><source path='/run/guest'/></serial>
  </devices>
</domain>"""
QEMU_SETTINGS = """security_driver = "none"
user = "root"
group = "root"
namespaces = []
cgroup_controllers = []
remember_owner = 0
stdio_handler = "file"
"""


def parse_report(line: str) -> tuple[bool, int] | None:
    """Returns whether the guest has just booted, and its number."""
    # A guest that is killed can leave half a line.
    found = re.search(r"([rw])([01]{16})$", line)
    return (found[1] == "r", int(found[2], 2)) if found else None


def add_guest(root: Path) -> None:
    for name, line in ("passwd", "libvirt-qemu:x:1:1::/:/bin/sh"), ("group", "libvirt-qemu:x:1:"):
        with (root / "etc" / name).open("a") as accounts:
            print(line, file=accounts)
    run("as", "-o", WORK / "web.o", input=BOOT_SECTOR)
    run("objcopy", "-O", "binary", "-j", ".text", WORK / "web.o", root / "web.img")


LIBVIRT = Image(
    host_packages="libvirt-daemon-system libvirt-clients binutils",
    host_files="""/usr/sbin/libvirtd /usr/bin/virsh /usr/bin/qemu-system-x86_64
        /usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so
        /usr/lib/*/libvirt/storage-file/*_fs.so /usr/lib/*/qemu/accel-tcg-x86_64.so
        /usr/share/seabios/bios-256k.bin /usr/share/qemu/kvmvapic.bin /usr/share/libvirt/cpu_map""",
    files={"etc/libvirt/qemu.conf": QEMU_SETTINGS},
    # QEMU writes to the second of the two pipes that it finds under the name in the definition.
    on_boot="""
        mkfifo /run/guest.in; ln -s writers /run/guest.out
        ln -sf /proc/self/fd/0 /dev/stdin; mkdir -p /var/log/libvirt
        /usr/sbin/libvirtd --daemon
    """,
    steps=(add_guest,),
)
