"""The machines of the walk-through as its reader finds them: booted, and with blank LUNs."""

from pathlib import Path

from matrix.checks import run
from matrix.network import address
from matrix.qemu import parts
from matrix.qemu.image import Image
from matrix.qemu.san import San
from matrix.qemu.transports import Iscsi, wwid
from matrix.rows import setup

ALIASES = {0: "quorum", 1: "data"}
LINK = 'ENV{{DM_UUID}}=="mpath-{0}", SYMLINK+="disk/by-id/wwn-0x{1}"\n'
# The default key exchange takes seconds under emulation.
SSHD_CONFIG = "HostKey /root/.ssh/id_ed25519\nKexAlgorithms curve25519-sha256\n"


def add_ssh_key(root: Path) -> None:
    """Lets the nodes log in to each other, with one new key for all hosts and users."""
    directory = root / "root/.ssh"
    directory.mkdir(parents=True)
    run(root / "usr/bin/ssh-keygen", "-qt", "ed25519", "-N", "", "-f", directory / "id_ed25519")
    key = (directory / "id_ed25519.pub").read_text()
    (directory / "authorized_keys").write_text(key)
    (directory / "known_hosts").write_text(f"* {key}")


TOOLS = Image(
    packages="kpartx openssh-client openssh-server",
    host_files="/sbin/blkid /usr/bin/pgrep /bin/bash",
    host_packages="procps",
    files={
        "lib/udev/rules.d/61-wwn.rules": "".join(
            LINK.format(disk, disk[1:]) for disk in map(wwid, ALIASES)
        ),
        "etc/lvm/lvm.conf": "activation { monitoring = 0 }\n",
        "etc/hosts": f"127.0.0.1 localhost\n{address('lan', 1)} a\n{address('lan', 2)} b\n",
        "etc/passwd": "root:x:0:0::/root:/bin/bash\nsshd:x:100:65534::/run/sshd:/bin/false\n",
        "etc/ssh/sshd_config": SSHD_CONFIG,
    },
    on_boot="mkdir /run/sshd; /usr/sbin/sshd",
    steps=(add_ssh_key,),
)
LUNS = Iscsi([1], parts.EXT4 + parts.LVM + TOOLS, aliases=ALIASES)


@setup(packages=["curl"], prepare=LUNS.download, heavy=True)
def walkthrough() -> San:
    (room := San(LUNS, "ab")).boot()
    return room
