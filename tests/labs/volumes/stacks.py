"""The storage stacks, set up as in docs/data-disks.md. The commands run in /dev/mapper."""

from dataclasses import dataclass


@dataclass
class Stack:
    luns: list[int]
    device: str
    setup: str = "true"
    agent: str = ""
    # A further LUN, and the commands that add it while the group runs.
    growth: tuple[int, str] | None = None


STACKS = {
    "plain": Stack([1], "/dev/mapper/lun1"),
    "lvm": Stack(
        [2, 3],
        "/dev/vg/data",
        "vgcreate vg $PWD/lun2 $PWD/lun3; lvcreate -n data -L 16M -i 2 -I 4k vg",
        growth=(
            4,
            "vgextend vg $PWD/lun4; lvextend -i 1 -L +8M vg/data $PWD/lun4; resize2fs vg-data",
        ),
    ),
    "agent": Stack(
        [5],
        "/dev/old/data",
        "vgcreate old $PWD/lun5; lvcreate -n data -L 16M old",
        "LVM-activate vgname=old vg_access_mode=system_id",
    ),
    "luks": Stack(
        [6],
        "/dev/mapper/secret",
        """cryptsetup -q luksFormat --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --offset 2048 \
            $PWD/lun6 /etc/luks.key
        cryptsetup open --key-file /etc/luks.key $PWD/lun6 secret""",
        "crypt encrypted_dev=/dev/mapper/lun6 crypt_dev=secret crypt_type=luks2 "
        "key_file=/etc/luks.key",
    ),
    "md": Stack(
        [7, 8],
        "/dev/md0",
        "mdadm --create /dev/md0 --run --level 1 -n 2 --assume-clean --bitmap internal "
        "--homehost any --uuid 00000001:00000002:00000003:00000004 $PWD/lun7 $PWD/lun8",
        "mdraid mdadm_conf=/etc/md.conf md_dev=/dev/md0",
        growth=(9, "mdadm /dev/md0 --add $PWD/lun9"),
    ),
}
