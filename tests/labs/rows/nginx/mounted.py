"""The hosts have real kernels and a whole Debian 12, and the page is on a multipath map."""

import shutil
from pathlib import Path
from subprocess import DEVNULL

from matrix.checks import ROOT, run
from matrix.qemu import debian
from matrix.qemu.cluster import boot
from matrix.qemu.image import Image
from matrix.qemu.san import San
from matrix.qemu.transports import PORTALS, Iscsi, multipath
from matrix.rows import setup
from rows.nginx.site import Site

SYSTEM = debian.CACHE / "nginx/files"
PACKAGES = """systemd-sysv dbus udev kmod iproute2 procps socat open-iscsi multipath-tools
    nginx-light curl""".split()
# An emulated host boots much faster without these.
MASKED = """timers.target getty.target e2scrub_reap.service dbus.service dbus.socket
    modprobe@.service systemd-logind.service systemd-udev-trigger.service systemd-sysusers.service
    systemd-modules-load.service systemd-random-seed.service systemd-update-utmp.service
    systemd-update-utmp-runlevel.service dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount
    sys-kernel-tracing.mount""".split()


def finish_system(root: Path) -> None:
    for name in "var/cache/apt", "usr/lib/systemd/system-generators":
        shutil.rmtree(root / name)
    for name in MASKED:
        (root / "etc/systemd/system" / name).symlink_to("/dev/null")
    shutil.copy(ROOT / "cli/dist/qctl-run@.service", root / "usr/lib/systemd/system")


STORAGE = Iscsi(aliases={0: "data"})
STORAGE.node = Image(
    system=SYSTEM,
    modules=Iscsi.INITIATOR.modules,
    files={"etc/multipath.conf": multipath({0: "data"}), "etc/machine-id": ""},
    on_boot="""
        echo $host >/etc/hostname
        echo InitiatorName=iqn.2026-01.test:$host >/etc/iscsi/initiatorname.iscsi
    """,
    steps=(finish_system,),
)


def download() -> None:
    STORAGE.download()
    stamp, packages = SYSTEM.with_name("unpacked"), ",".join(PACKAGES)
    if not stamp.exists() or stamp.read_text() != packages:
        shutil.rmtree(SYSTEM, ignore_errors=True)
        SYSTEM.mkdir(parents=True)
        options = "--variant=minbase", f"--include={packages}"
        run("debootstrap", *options, debian.STABLE, SYSTEM, stdout=DEVNULL)
        stamp.write_text(packages)


@setup(packages=["debootstrap"], prepare=download, heavy=True)
def mounted_nginx() -> Site:
    san = San(STORAGE, "bcd")
    san.array.boot()
    STORAGE.export(san.array, san.nodes)
    boot(san.nodes)
    for host in san.nodes:
        host.sh(f"""
            until systemctl is-active multi-user.target; do sleep 2; done
            for portal in {" ".join(PORTALS.values())}; do
                node="iscsiadm -m node -T {Iscsi.TARGET} -p $portal"
                $node -o new; $node -o update -n node.startup -v automatic; $node --login
            done
        """)
    san.until_connected()
    for host in san.nodes:
        host.sh("udevadm settle")
    return Site(san.nodes, san.array)
