"""Guests that end or stall by themselves, and trouble with libvirt and with files."""

import os

from matrix.checks import expect
from rows.guests.guest import Guest, Writer, locked
from rows.guests.hosts import DAEMON, SOCKETS, Site, libvirt


@libvirt.row()
def endings(site: Site) -> None:
    """A crash and a clean shutdown are told apart, and only the latter can leave the guest off."""
    a, guest = site.a, Guest(site, "ending")
    # virsh fails if QEMU ends before it has answered.
    shut_down = "virsh qemu-monitor-command ending --hmp quit || :"

    def until_back(event: str = "") -> None:
        guest.until_boots()
        a.says("events", f"ending.vm on a has failed: {event}")
        guest.until_shows("is online on a")

    guest.start()
    guest.crash()
    until_back("the guest has crashed")
    guest.virsh("suspend")
    site.refuses("group move ending b", "the guest is paused")
    guest.virsh("resume")
    a.sh(shut_down)
    until_back("the guest has shut itself down")
    guest.set("on_shutdown=stop")
    a.sh(f"kill -TERM {a.process_of('ending')}")
    until_back()
    a.sh(shut_down)
    guest.until_shows("is stopped")
    guest.check_no_boot()
    guest.delete()


@libvirt.row()
def full_disk(site: Site) -> None:
    """A guest whose disk is full says so, and continues when there is room."""
    guest = Guest(site, "full")
    guest.edit(guest.image, "/srv/full/image")
    site.a.sh(f"""
        mount --mkdir -t tmpfs -o size=64k full /srv/full
        cp --sparse=always {guest.image} /srv/full/image; cat /dev/zero >/srv/full/filler || :
    """)
    site.qctl(guest.creation("--only a"))
    guest.until_shows("paused because its disk is full")
    site.a.sh("rm /srv/full/filler")
    guest.until_runs_on(site.a)
    guest.delete()


@libvirt.row()
def stale_lock(site: Site) -> None:
    """A boot waits for a lock that has outlasted its host, and that is no failure."""
    guest = Writer(site, "locked")
    guest.start()
    guest.set("restarts_max=0")
    site.qctl("group stop locked")
    with locked(guest.image):
        site.qctl("group start locked --wait 0")
        guest.until_shows("waiting for 1[0-9] s: .*locked.qcow2 is locked")
    guest.until_boots()
    guest.delete()


@libvirt.row()
def daily_work(site: Site) -> None:
    """No block is lost to a restart of libvirt, a hold, a deleted CD, a save or a missing image."""
    a, b, guest = site.a, site.b, Writer(site, "daily")
    guest.add("devices", "<disk device='cdrom'><target dev='hdc'/></disk>")
    guest.start()
    guest.file.unlink()
    a.sh(f"systemctl restart {DAEMON}")
    site.qctl("group hold daily")
    guest.snapshot("held")
    guest.write_block()
    guest.until_defines("daily.held")
    site.qctl("group unhold daily")
    guest.check_no_boot()

    (disc := guest.path("iso")).touch()
    os.truncate(disc, 1 << 20)
    guest.virsh("change-media", f"hdc {disc} --live")
    guest.until_defines(disc.name)
    disc.unlink()
    site.refuses("group move daily b", "daily.iso.*checked on")
    guest.crash_and_compare()
    guest.virsh("save", "/root/daily.saved")
    guest.until_boots()
    site.until_well()
    guest.move(b)

    guest.virsh("suspend")
    b.sh(f"systemctl stop '{DAEMON}*'")
    site.qctl("group stop daily")
    expect(not b.succeeds("pgrep --full '[g]uest=daily,'"), "a stop without libvirt has left QEMU")
    b.sh(f"systemctl start {SOCKETS}")

    clone = Guest(site, "clone")
    clone.file.write_text(guest.definition().replace("<name>daily", "<name>clone"))
    site.refuses(clone.creation(), "belongs to the group daily")

    guest.path("held").rename(guest.path("away"))
    # If the nodes miss the image before one of them tries it, the refusal leaves the cause to why.
    site.refuses("group start daily", "daily.held|qctl why daily")
    site.says("why daily", "daily.held")
    site.qctl("group stop daily")
    guest.path("away").rename(guest.path("held"))
    site.qctl("group start daily --wait 0")
    guest.until_boots_with_blocks()
    guest.delete()


@libvirt.row()
def changes(site: Site) -> None:
    """Hot-plugged disks are recorded, and a new definition applies at once where it can."""
    guest, spare = Writer(site, "plugged"), Writer(site, "spare")
    spare.create("")
    site.qctl("group stop spare")
    guest.start()
    more, live, attach = guest.path("more"), guest.path("live"), "attach-disk --live --cache none"
    site.a.sh(f"truncate --size 1M {more} {live}")
    guest.virsh(attach, f"{more} vdb")
    guest.until_defines(more.name)
    guest.virsh(attach, f"{spare.image} vdc")
    site.until_unwell("spare.qcow2 belongs to the group spare")
    guest.crash()
    guest.until_boots()
    expect(more.name in guest.virsh("domblklist"), "the hot-plugged disk is gone")
    site.until_well()

    guest.set("migrate_s=900 agent=yes bandwidth=500")
    guest.file.write_text(guest.definition())
    guest.edit("</name>", "</name><title>a title</title>")
    site.qctl(define := f"group define plugged {guest.file}")
    guest.edit(">32<", ">48<")
    source = f"<driver cache='none'/><source file='{live}'/>"
    guest.add("devices", f"<disk type='file'>{source}<target dev='vdd'/></disk>")
    site.says(f"{define} --dry-run", r"^\+.*<memory unit='MiB'>48<")
    site.says(f"{define} --dry-run", "plugged.vm restarts")
    site.says(f"{define} --no-restart", "pending until the next boot: memory$")
    guest.move(site.b)
    guest.until_shows("pending until the next boot: memory")
    expect(live.name in guest.virsh("domblklist"), "the new disk was not plugged")
    expect(guest.virsh("desc", "--title").startswith("a title"), "the title was not set")
    guest.check_no_boot()
    site.qctl("group restart plugged")
    expect("49152 KiB" in site.b.virsh("dominfo plugged"), "the pending change was not applied")

    site.b.sh("truncate --size 1M /root/own.img")
    guest.virsh(attach, "/root/own.img vde")
    site.until_unwell("plugged has no failover target")
    guest.delete()
    spare.delete()
