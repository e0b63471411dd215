"""The pages on disks, on their paths, and on the agents for Pacemaker."""

import os
import re
import signal
from pathlib import Path

from matrix.checks import expect, find
from matrix.manual import check_sample
from rows.toolkit.hosts import EMULATED, ISCSI, TMP, Site, follows
from rows.toolkit.pages import Command, Variant


@follows("index.md#the-toolkit", "disks.md#disks")
def first_steps(
    site: Site, register: Command, take: Command, status: Command, show_any: Command, show: Command
) -> None:
    site.run("a", register)
    site.run("a", take)
    site.run("b", status)
    site.run("b", show)
    site.run("b", show_any)


@follows("install.md#install-the-toolkit", kinds=EMULATED)
def version(site: Site, ask: Command) -> None:
    site.run("a", ask.adding(""), prints=ask.sample.strip())


@follows("disks.md#can-it-be-trusted-as-a-quorum-disk")
def check(site: Site, read_only: Command) -> None:
    site.run("a", read_only, prints="not proven")


@follows("disks.md#between-two-machines", kinds=ISCSI)
def check_between_machines(site: Site, destructive: Command) -> None:
    site.run("a", destructive)
    find("^verdict +fit", site.run("a", "cat report.txt"))
    site.expect_free()


@follows("disks.md#aptpl", kinds=ISCSI)
def power_cycle(site: Site, mark: Command, look: Command) -> None:
    site.run("a", mark)
    site.targets["quorum"].stop(signal.SIGKILL)
    site.create("quorum")
    site.run("a", look)
    site.expect_free()


@follows("disks.md#reservations-by-hand")
def by_hand(
    site: Site, register: Command, take: Command, release: Command, leave: Command, preempt: Command
) -> None:
    for command in (register, take, release, leave):
        site.run("a", command)
    site.expect_free("/dev/mapper/data")
    site.run("a", register)
    site.run("a", take)
    site.run("b", register.replacing("0xa", "0xb"))
    plan = site.run("b", preempt, code=107)
    site.run("b", preempt.adding(find("--yes --if.*", plan)[0]))
    site.run("c", "qctl disk pr status /dev/mapper/data", prints="held by 0xb")


@follows("disks.md#a-stale-reservation")
def stale_reservation(site: Site, clear: Command, reset: Command) -> None:
    site.reserve("a", "0xa", "/dev/mapper/data")
    site.run("b", clear)
    site.expect_free("/dev/mapper/data")
    owner = site.start("a", "qctl arbitrate DISK --mode scsi2 --profile classic")
    owner.until("held ")
    owner.child.send_signal(signal.SIGSTOP)
    plan = site.run("b", reset, code=107)
    site.run("b", reset.adding(find("--yes.*", plan)[0]))
    site.expect_free()
    owner.stop(signal.SIGKILL)


@follows("disks.md#a-dead-path-or-a-session-from-before-a-reboot")
def dead_path(site: Site, register: Command, repair: Command) -> None:
    disk = site.disk("a", "data")
    site.reserve(
        "a", "0xa", f"{disk}?session=7" if site.kind == "iscsi" else disk.replace("=a", "=gone")
    )
    site.run("a", register)
    site.run("a", repair, code=107)
    site.run("a", repair.adding("--yes"))
    site.run("a", f"qctl disk pr release {disk} && qctl disk pr unregister {disk}")
    site.expect_free(disk)


@follows("disks.md#whose-disk-is-this", kinds=ISCSI)
def old_signatures(site: Site, show: Command, zero: Command, overwrite: Command) -> None:
    site.serve("old", "--listen 192.0.2.7")
    url = find(r"iscsi://\S+", overwrite.text)[0]
    sbd, sanlock = {0: b"SBD_SBD_"}, {mib << 20: b"\x10\x20\x15\x06" for mib in range(16)}
    # The target's file stands for the device, because this kernel has not attached the disk.
    for erase in (zero.replacing("/dev/mapper/old", "/tmp/old"), overwrite):
        for name, signatures in (("SBD", sbd), ("sanlock", sanlock)):
            with (TMP / "old").open("r+b") as file:
                for offset, signature in signatures.items():
                    os.pwrite(file.fileno(), signature, offset)
            site.run("a", show.replacing("DISK", url), prints=name)
            site.run("a", f"qctl arbitrate {url} -- true", code=113)
            site.run("a", erase)
            site.run("a", f"qctl arbitrate {url} -- true")


@follows("disks.md#iscsi", kinds=ISCSI)
def chap(site: Site, initiator: Command, file: Command, show: Command) -> None:
    secrets = Path("/etc/qctl/chap")
    secrets.parent.mkdir(exist_ok=True)
    secrets.write_text(
        "initiator node-1 the-secret-of-node-1\ntarget    disk   the-secret-of-the-target\n"
    )
    secrets.chmod(0o600)
    site.serve("quorum", f"--listen 192.0.2.7 --listen 198.51.100.7 --chap-file {secrets}")
    site.typed |= {initiator, file}
    site.run(
        "a", Variant(show, f"{initiator.text}; {file.text}; {show.text}"), prints="198.51.100.7"
    )


@follows("disks.md#emulated-disks", kinds=ISCSI)
def own_target(site: Site, serve: Command, initiator: Command, show: Command) -> None:
    site.start("a", serve).until("iscsi://")
    site.typed.add(initiator)
    site.run("a", Variant(show, f"{initiator.text}; {show.text}"), prints="64.0 MiB")


@follows("multipath.md#several-paths-to-a-quorum-disk", kinds=ISCSI)
def missing_path(site: Site, audit: Command, repair: Command) -> None:
    site.reserve("a", "0xa")
    both = re.sub(r"127.0.0.1(:\d+)", r"\g<0>,127.0.0.2\1", site.disk("a"))
    site.run("a", audit.replacing("/dev/mapper/quorum", both), code=36)
    site.run("a", repair.replacing("/dev/mapper/quorum", both))
    check_sample(audit.sample, site.run("a", audit.replacing("/dev/mapper/quorum", both)))


@follows(
    "pacemaker.md#agents-for-pacemaker",
    "pacemaker.md#keys-of-strangers",
    "pacemaker.md#migrating-from-fence_scsi-or-fence_mpath",
)
def fence_agent(
    site: Site,
    status: Command,
    link: Command,
    directory: Command,
    second_link: Command,
    monitor: Command,
    remove: Command,
    replace: Command,
) -> None:
    site.run("a", "rm -rf /usr/sbin/fence_qctl /usr/lib/ocf/resource.d/qctl")
    for command in (link, directory, second_link):
        site.run("a", command)
    site.run(
        "a", "/usr/lib/ocf/resource.d/qctl/QuorumDisk meta-data", prints="accept_shared_content"
    )
    # The keys of `fence_scsi`, whose third node is gone.
    site.reserve("a", "0x5c510000")
    site.run("b", "qctl disk pr register DISK --key 0x5c510001")
    site.run("c", "qctl disk pr register DISK --key 0x5c510002")
    for host in "ab":
        site.run(host, replace.replacing("NODE", host))
    site.run("a", monitor, code=1, prints="5c510002")
    site.run("a", remove.replacing("KEY", "0x5c510002"))
    expect("5c51" not in site.run("a", monitor) + site.run("b", status), "an old key is left")
