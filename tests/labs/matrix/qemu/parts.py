"""Parts of images that several setups add to their machines."""

from matrix.qemu.image import Image

# The shell prefers the `mke2fs` of busybox, so scripts call /sbin/mkfs.ext4.
EXT4 = Image(packages="e2fsprogs")
LVM = Image(
    packages="lvm2",
    kept="lib/udev/rules.d/56-lvm.rules",
    modules="dm_mirror",
    files={
        "etc/lvm/lvm.conf": """global { system_id_source = "uname" }
            activation { monitoring = 0 }
            devices { filter = ["a|/dev/mapper/lun|", "r|.*|"] }
        """
    },
)
DRBD = Image(packages="drbd-utils", modules="drbd", on_boot="mkdir -p /var/lib/drbd")
PYTHON = Image(host_files="/usr/bin/python3 /usr/lib/python3.11", host_packages="python3")
# The `mount` of busybox calls no helpers, so scripts call mount.nfs.
NFS_CLIENT = Image(
    packages="nfs-common netbase",
    kept="etc/netconfig etc/services etc/protocols etc/rpc",
    modules="nfsv4",
)
NFS_SERVER = Image(
    packages="nfs-kernel-server nfs-common rpcbind netbase",
    kept=NFS_CLIENT.kept,
    modules="nfsd ipvlan",
    files={
        "etc/nfs.conf": "[mountd]\nmanage-gids=y\n",
        "var/lib/nfs/etab": "",
        "etc/exports": "",
        "etc/passwd": "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n"
        "_rpc:x:100:65534::/:/bin/sh\nclerk:x:1000:65534::/:/bin/sh\n",
        "etc/group": "root:x:0:\nnogroup:x:65534:\n",
    },
    # systemd makes all mounts shared. One node is left without that.
    on_boot="[ $number = 2 ] || mount --make-rshared /",
)
