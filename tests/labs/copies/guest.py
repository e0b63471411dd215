"""Guests for tests/labs/mirror-lab: Debian's kernel with its DRBD, a small root disk with qctl, and a volume. No KVM is needed."""

import glob
import lzma
import os
import queue
import re
import shutil
import socket
import struct
import subprocess
import threading

from lab import WORK, Failed, expect, run, until

MODULES = """virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk failover net_failover
    virtio_net virtio_console crc32c_generic libcrc32c crc16 mbcache jbd2 ext4 lru_cache drbd""".split()
FIRST_INIT = f"""#!/busybox sh
for module in {' '.join(MODULES)}; do /busybox insmod /$module.ko; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
/busybox mount --move /dev /root/dev
exec /busybox switch_root /root /init
"""
INIT = """#!/bin/sh
export PATH=/sbin:/bin:/usr/bin QCTL_INITIATOR=iqn.2026-01.local.qctl:$host
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t tmpfs -o mode=755 run /run; mount -t cgroup2 none /sys/fs/cgroup
mkdir /dev/vg0 /run/lock; ln -s /dev/vdb /dev/vg0/db; ln -s /dev/vdc /dev/vg0/other; ln -s /dev/vport*p2 /dev/acknowledged
hostname $host; ip link set lo up; ip link set eth0 up; ip address add $address/24 dev eth0
[ ! -x /etc/rc ] || /etc/rc
[ ! -e /var/lib/qctl/seat.json ] || qctl serve >>/var/lib/qctl/service.log 2>&1 </dev/null &
exec 3<>"$(echo /dev/vport*p1)"
echo @@0 >&3
while read -r line <&3; do sh -c "$line" >&3 2>&1 3>&- </dev/null; echo "@@$?" >&3; done
"""
# Each row has the next number, so a database that has lost its last transactions begins below what was acknowledged.
LOAD = """#!/bin/sh
rm -f /run/pause; mkfifo /run/pause; exec 4<>/run/pause
{
  echo "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY, b BLOB);"
  echo "SELECT 'start', count(*), coalesce(max(n), 0), (SELECT * FROM pragma_integrity_check) FROM t;"
  while echo "INSERT INTO t (b) VALUES (randomblob(200)); SELECT 'done', last_insert_rowid();"; do read -r -t 0.05 <&4; done
} | sqlite3 -bail /srv/db/numbers >/dev/acknowledged
"""
# Commits without a pause, so that one commit is always under way.
FOREIGN = """#!/bin/sh
{
  echo "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE t (n INTEGER PRIMARY KEY);"
  yes "INSERT INTO t DEFAULT VALUES; SELECT last_insert_rowid();"
} | sqlite3 -bail /srv/db/foreign >/run/foreign
"""


def download():
    """Unpacks the packages of the guests, which are never installed."""
    folder = "/var/tmp/qctl-mirror-lab"
    if not os.path.exists(f"{folder}/unpacked"):
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        needs = run("apt-cache", "depends", "linux-image-amd64", capture_output=True).stdout
        kernel = re.search(r"Depends: (linux-image-\S+)", needs)[1]
        run("apt-get", "-qq", "-o", "APT::Sandbox::User=root", "download", kernel, "drbd-utils", "sqlite3", cwd=folder)
        for package in glob.glob(f"{folder}/*.deb"):
            run("dpkg-deb", "-x", package, f"{folder}/files")
        image = open(glob.glob(f"{folder}/files/boot/vmlinuz-*")[0], "rb").read()
        # An emulated processor takes seconds to unpack the kernel.
        offset, length = struct.unpack_from("<II", image, 0x248)
        offset += (image[0x1F1] + 1) * 512
        with open(f"{folder}/vmlinux", "wb") as file:
            file.write(lzma.LZMADecompressor().decompress(image[offset:offset + length]))
        open(f"{folder}/unpacked", "w").close()
    return folder


def script(path, text):
    with open(path, "w") as file:
        file.write(text)
    os.chmod(path, 0o755)


def build(packages, program):
    files, first, root = f"{packages}/files", f"{WORK}/initrd.d", f"{WORK}/root"
    for folder in [f"{first}/dev", f"{first}/root"] + [f"{root}/{name}" for name in
            "bin sbin usr/bin lib/drbd etc proc sys dev run tmp srv var/lib/drbd".split()]:
        os.makedirs(folder)
    for module in MODULES:
        shutil.copy(glob.glob(f"{files}/lib/modules/**/{module}.ko", recursive=True)[0], first)
    shutil.copy("/bin/busybox", first)
    script(f"{first}/init", FIRST_INIT)
    run("sh", "-c", f"find . | ./busybox cpio -o -H newc >{WORK}/initrd 2>/dev/null", cwd=first)
    shutil.copy(f"{packages}/vmlinux", WORK)

    shutil.copy("/bin/busybox", f"{root}/bin")
    for name in set(run("/bin/busybox", "--list", capture_output=True).stdout.split()) - {"busybox"}:
        os.symlink("busybox", f"{root}/bin/{name}")
    programs = {f"{files}/{path}": path for path in
        "sbin/drbdadm sbin/drbdsetup sbin/drbdmeta lib/drbd/drbdadm-84 lib/drbd/drbdsetup-84 usr/bin/sqlite3".split()}
    for source, path in {**programs, program: "usr/bin/qctl", "/sbin/mkfs.ext4": "sbin/mkfs.ext4"}.items():
        shutil.copy(source, f"{root}/{path}")
        for library in re.findall(r"(/\S+) \(0x", run("ldd", source, capture_output=True).stdout):
            os.makedirs(root + os.path.dirname(library), exist_ok=True)
            shutil.copy(library, root + library)
    os.symlink("/run", f"{root}/var/run")
    os.symlink("/run/lock", f"{root}/var/lock")
    script(f"{root}/init", INIT)
    script(f"{root}/bin/load", LOAD)
    script(f"{root}/bin/foreign", FOREIGN)
    script(f"{root}/etc/passwd", "root:x:0:0::/:/bin/sh\n")


class Guest:
    options, root_size = "", "400M"

    def __init__(self, name, address, hear):
        """`hear` gets each line that the load prints."""
        self.name, self.address, self.hear, self.process = name, address, hear, None
        self.files = f"{WORK}/{name}"
        run("mkfs.ext4", "-q", "-d", f"{WORK}/root", f"{self.files}.root", self.root_size, stdout=subprocess.DEVNULL)
        run("truncate", "--size=32M", f"{self.files}.db")
        run("truncate", f"--size={8 if name == 'a' else 12}M", f"{self.files}.other")
        run("ip", "tuntap", "add", f"to-{name}", "mode", "tap")
        run("ip", "link", "set", f"to-{name}", "master", "lan", "up")

    def boot(self):
        khz = int(float(re.search(r"cpu MHz\s*: (\S+)", open("/proc/cpuinfo").read())[1]) * 1000)
        ports = [socket.socketpair() for _ in range(2)]
        words = f"""qemu-system-x86_64 -M pc,usb=off,smm=off,vmport=off,hpet=off -bios qboot.rom -accel tcg -m 384
            -nodefaults -no-user-config -display none -no-reboot -kernel {WORK}/vmlinux -initrd {WORK}/initrd
            -chardev file,id=console,path={self.files}.console,append=on -serial chardev:console -device virtio-serial-pci
            -monitor unix:{self.files}.monitor,server=on,wait=off
            -netdev tap,id=lan,ifname=to-{self.name},script=no,downscript=no
            -device virtio-net-pci,netdev=lan,romfile=,mac=52:54:00:00:00:0{self.name} {self.options}""".split()
        for disk in "root", "db", "other":
            words += ["-drive", f"file={self.files}.{disk},format=raw,if=virtio,id={disk}"]
        for number, (_, theirs) in enumerate(ports, 1):
            words += ["-chardev", f"socket,id=p{number},fd={theirs.fileno()}", "-device", f"virtserialport,chardev=p{number},nr={number}"]
        words += ["-append", "console=ttyS0 loglevel=4 panic=-1 mitigations=off nokaslr no_timer_check cryptomgr.notests audit=0 "
                  f"apparmor=0 random.trust_cpu=on tsc=reliable tsc_early_khz={khz} host={self.name} address={self.address}"]
        self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno() for _, theirs in ports])
        self.port, self.lines, self.is_up = ports[0][0], queue.Queue(), False
        self.readers = [threading.Thread(target=self.read, args=[ours, take], daemon=True)
                        for (ours, _), take in zip(ports, [self.lines.put, self.hear])]
        for reader, (_, theirs) in zip(self.readers, ports):
            theirs.close()
            reader.start()

    @staticmethod
    def read(port, take):
        try:
            for line in port.makefile(errors="replace"):
                if line.endswith("\n"):
                    take(line)
        except ConnectionError:
            pass

    def answer(self):
        text = ""
        try:
            while not (end := re.search(r"@@(\d+)$", line := self.lines.get(timeout=200))):
                text += line
        except queue.Empty:
            raise Failed(f"{self.name} does not answer: {text}") from None
        return int(end[1]), text + line[:end.start()]

    def run(self, line, check=True):
        if not self.is_up:
            self.answer()
            self.is_up = True
        self.port.sendall(line.encode() + b"\n")
        status, text = self.answer()
        expect(not check or status == 0, f"{line}, on {self.name}: {text}")
        return text

    def extend_volume(self, megabytes):
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(f"{self.files}.monitor")
            monitor.sendall(f"block_resize db {megabytes}M\n".encode())
            until("a larger volume", lambda: os.path.getsize(f"{self.files}.db") == megabytes << 20)

    def throttle_volume(self, bytes_per_second):
        self.tell_monitor(f"block_set_io_throttle db {bytes_per_second} 0 0 0 0 0")

    def tell_monitor(self, command):
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(f"{self.files}.monitor")
            monitor.sendall(f"{command}\n".encode())
            output = b""
            while output.count(b"(qemu)") < 2 and (more := monitor.recv(4096)):
                output += more

    def take_power(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
            until("its last lines", lambda: not any(reader.is_alive() for reader in self.readers), pause=0.01)
