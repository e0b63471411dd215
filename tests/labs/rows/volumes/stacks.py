"""The storage stacks of docs/resources/data-disks.md. The commands run in /dev/mapper."""

from dataclasses import dataclass

from matrix.qemu.image import Image
from matrix.qemu.transports import PORTALS
from rows.volumes.luns import ATTACHED_LINK, ATTACHED_LUN, ATTACHED_TARGET

MKFS = "/sbin/mkfs.ext4 -q -E nodiscard"
LUKS_FORMAT = "cryptsetup -q luksFormat --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --offset 2048"
# Emulated machines are too slow for the time limits that the agents recommend.
SLOW = "start-timeout=3min stop-timeout=1min monitor-timeout=3min"
CRYPT = f"--ocf heartbeat:crypt {SLOW} crypt_type=luks2"
LUKS_UUID = "00000001-0002-4003-8004-000000000005"
MD_UUID = "00000001:00000002:00000003:00000004"
AGENTS = Image(
    packages="resource-agents", host_files="/bin/bash", on_boot="mkdir /run/resource-agents"
)
LAYERS = AGENTS + Image(
    packages="mdadm cryptsetup-bin btrfs-progs",
    modules="dm_crypt ecb xts algif_skcipher raid1 btrfs",
    files={
        "etc/luks.key": "the-key-of-the-lab",
        "etc/mdadm/mdadm.conf": "AUTO -all\n",
        "etc/md.conf": f"DEVICE /dev/mapper/lun*\nARRAY /dev/md0 UUID={MD_UUID}\n",
        "lib/udev/rules.d/61-luks.rules": 'ENV{DM_NAME}=="lun6", '
        f'SYMLINK+="disk/by-uuid/{LUKS_UUID}"\n',
    },
)
ZFS = AGENTS + Image("zfsutils-linux", modules="zfs", on_boot="printf 000$host >/etc/hostid")


@dataclass
class Stack:
    luns: list[int]
    setup: str
    # The options of `qctl group create`.
    options: str
    # A LUN, and the commands that add or remove it while the group runs.
    growth: tuple[int, str] | None = None
    removal: tuple[int, str] | None = None
    # A LUN without which the stack continues, and the commands that bring it up to date.
    leg: tuple[int, str] | None = None
    # The commands with which an operator activates the volume on the standby.
    activation: str = "true"


STACKS = {
    "plain": Stack(
        [1],
        f"{MKFS} lun1",
        "--disk $PWD/lun1:/srv/plain",
        growth=(2, "qctl resource add plain.more filesystem disk=$PWD/lun2 at=/srv/2 format=ext4"),
        removal=(2, "qctl resource remove plain.more"),
    ),
    "lvm": Stack(
        [3, 4],
        f"vgcreate vg $PWD/lun3 $PWD/lun4; lvcreate -n data -L 16M -i 2 -I 4k vg; {MKFS} vg-data",
        "--disk /dev/vg/data:/srv/lvm",
        growth=(
            5,
            "vgextend vg $PWD/lun5; lvextend -i 1 -L +8M vg/data $PWD/lun5; resize2fs vg-data",
        ),
        removal=(3, "pvmove -i 1 $PWD/lun3 $PWD/lun5; vgreduce vg $PWD/lun3"),
        activation="""owner=local/system_id=$(echo $host | tr bc cb)
        vgchange -ay --config "global/system_id_source=lvmlocal $owner" vg""",
    ),
    "luks": Stack(
        [6],
        f"""{LUKS_FORMAT} --uuid {LUKS_UUID} $PWD/lun6 /etc/luks.key
        cryptsetup open --key-file /etc/luks.key $PWD/lun6 secret
        {MKFS} secret 16M
        qctl secret set key </etc/luks.key""",
        f"{CRYPT} encrypted_dev={LUKS_UUID} crypt_dev=secret use_secrets=key "
        "key_file=/run/qctl/secrets/luks/crypt/key --disk $PWD/secret:/srv/luks",
        activation="cryptsetup open --key-file /etc/luks.key $PWD/lun6 secret",
    ),
    "md": Stack(
        [7, 8],
        f"""mdadm --create /dev/md0 --run --level 1 -n 2 --size 16M --bitmap internal \
            --homehost any --uuid {MD_UUID} $PWD/lun7 $PWD/lun8
        {MKFS} /dev/md0""",
        f"--ocf heartbeat:mdraid {SLOW} mdadm_conf=/etc/md.conf md_dev=/dev/md0 "
        "--disk /dev/md0:/srv/md",
        growth=(9, "mdadm --grow /dev/md0 -n 3 --add $PWD/lun9"),
        removal=(
            9,
            """mdadm /dev/md0 --fail $PWD/lun9; mdadm --grow /dev/md0 -n 2
            mdadm /dev/md0 --remove $PWD/lun9""",
        ),
        leg=(8, "mdadm /dev/md0 --re-add $PWD/lun8"),
        activation="mdadm --assemble --readonly --run /dev/md127 $PWD/lun7",
    ),
    "zfs": Stack(
        [10, 11],
        """zpool create -o cachefile=none -m /srv/zfs tank mirror $PWD/lun10 $PWD/lun11
        zpool export tank""",
        f"--ocf heartbeat:ZFS {SLOW} pool=tank 'importargs=-d /dev/mapper'",
        growth=(12, "zpool add tank log $PWD/lun12"),
        removal=(12, "zpool remove tank $PWD/lun12"),
        leg=(11, "zpool online tank $PWD/lun11"),
    ),
    "btrfs": Stack(
        [13],
        "mkfs.btrfs -q --mixed --nodiscard $PWD/lun13",
        "--disk $PWD/lun13:/srv/btrfs",
        growth=(14, "btrfs device add --nodiscard $PWD/lun14 /srv/btrfs"),
        removal=(14, "btrfs device remove $PWD/lun14 /srv/btrfs"),
    ),
    "luks-on-lvm": Stack(
        [15],
        f"""vgcreate old $PWD/lun15; lvcreate -n data -L 16M old
        {LUKS_FORMAT} /dev/old/data /etc/luks.key
        cryptsetup open --key-file /etc/luks.key /dev/old/data inner
        {MKFS} inner; cryptsetup close inner""",
        f"--ocf heartbeat:LVM-activate {SLOW} vgname=old vg_access_mode=system_id "
        f"{CRYPT} encrypted_dev=/dev/old/data crypt_dev=inner key_file=/etc/luks.key "
        "--disk $PWD/inner:/srv/luks-on-lvm",
        growth=(
            16,
            """vgextend old $PWD/lun16; lvextend -L +8M old/data $PWD/lun16
            cryptsetup resize --key-file /etc/luks.key inner; resize2fs inner""",
        ),
    ),
    "attached": Stack(
        [ATTACHED_LUN],
        "true",
        f"--ocf heartbeat:iscsi {SLOW} portal={PORTALS[1]}:3260 target={ATTACHED_TARGET} "
        f"--disk /dev/{ATTACHED_LINK}:/srv/attached --format ext4",
    ),
}


def luns_of(names: list[str]) -> list[int]:
    """Includes the LUNs by which the stacks grow."""
    stacks = [STACKS[name] for name in names]
    spares = (stack.growth[0] for stack in stacks if stack.growth)
    return sorted([*spares, *(lun for stack in stacks for lun in stack.luns)])
