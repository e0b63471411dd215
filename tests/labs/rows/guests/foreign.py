"""Guests that an administrator starts or migrates with virsh, beside the cluster."""

import time

from matrix.checks import expect, find, until
from rows.guests.guest import Guest, Writer, locked
from rows.guests.hosts import Site, libvirt
from rows.guests.images import start_writer


@libvirt.row()
def strangers(site: Site) -> None:
    """A guest that was started by hand, with the same name or UUID, blocks a boot on every node."""
    b, c, guest = site.b, site.c, start_writer(site, "twice")
    uuid = guest.virsh("domuuid").strip()
    b.start_stranger("twice")
    site.until_unwell("the guest twice is running on b, but the cluster did not start it")
    guest.crash()
    guest.until_awaits_stranger(b)
    c.start_stranger("renamed", f"<uuid>{uuid}</uuid>")
    c.virsh("suspend renamed")
    site.until_unwell("the guest renamed is running on c")
    b.virsh("destroy twice")
    site.refuses("group restart twice", "manually started guest on c")
    guest.check_no_boot()
    c.virsh("destroy renamed")
    guest.until_boots()
    site.until_well()
    guest.delete()
    c.start_stranger("twice")
    site.refuses(guest.creation(), "the guest twice is running on c")
    c.virsh("destroy twice")


@libvirt.row()
def stranger_during_a_wait(site: Site) -> None:
    """A boot that is waiting for a lock learns of a guest that was started by hand."""
    guest = start_writer(site, "waiting")
    site.qctl("group stop waiting")
    with locked(guest.image):
        site.qctl("group start waiting --wait 0")
        guest.until_shows("is locked")
        site.c.start_stranger("waiting")
        guest.until_shows("the guest was started by hand on c")
    site.refuses("group adopt waiting", "lacks the disk vda")
    time.sleep(3)
    guest.check_no_boot()
    site.c.virsh("destroy waiting")
    guest.until_boots()
    guest.delete()


@libvirt.row()
def foreign_on_a_lost_host(site: Site) -> None:
    """A guest that was migrated by hand blocks until its lost host returns, also in a backup."""
    guest = start_writer(site, "moved")
    for is_in_backup in False, True:
        guest.migrate_by_hand(target := site.cluster.other(guest.host))
        if is_in_backup:
            guest.request_backup(guest.path("scratch"))
            guest.until_adoptable()
            time.sleep(2)
        target.power_off()
        site.until_unwell(f"may still run on {target}")
        guest.check_no_boot()
        site.heal()
        guest.until_boots_with_blocks()
    site.c.virsh(f"define {guest.file}")
    guest.until_shows("libvirt on c also defines moved")
    site.c.virsh("undefine moved")
    guest.delete()


@libvirt.row()
def hand_over(site: Site) -> None:
    """libvirt hands a running guest over, and gets it back with the disks that it has then."""
    a, c, guest = site.a, site.c, Writer(site, "given")
    take = guest.creation("--prefer b", "given")
    a.sh(f"virsh define {guest.file}; virsh autostart given; virsh start given")
    guest.until_boots()
    guest.virsh("managedsave")
    a.refuses(take, "managed save")
    guest.virsh("start")
    guest.virsh("snapshot-create-as", "first --disk-only")
    a.refuses(take, "has snapshots")
    guest.virsh("snapshot-delete", "first --metadata")
    guest.write_block()
    a.qctl(take)
    expect(not a.defines("given"), "libvirt still defines the guest")
    site.until_well()
    guest.move(c)
    guest.check_no_boot()

    guest.snapshot("second")
    guest.write_block()
    guest.delete()
    until("libvirt to have it back", lambda: c.defines("given"), 30)
    expect(not a.defines("given") and not site.b.defines("given"), "another node defines it too")
    guest.check_blocks()
    expect(not c.virsh("list --all --autostart").strip(), "libvirt starts it with the machine")


@libvirt.row()
def adoption(site: Site) -> None:
    """A guest that was migrated by hand is paused, outlives the service there, and is adopted."""
    a, b, guest = site.a, site.b, Guest(site, "roamer")
    guest.unlock()
    guest.start(b)
    site.qctl("group move roamer a --wait 0")
    guest.until_shows("moved here live")
    a.until_says("events", "migration of roamer to a has finished")
    guest.until_runs_on(a)
    guest.migrate_by_hand(b)
    guest.virsh("suspend")
    b.sh("systemctl restart qctl")
    time.sleep(3)
    guest.check_no_boot()
    guest.virsh("resume")
    find("where its guest keeps running", guest.until_adoptable())
    site.qctl("group adopt roamer")
    site.until_well()
    guest.check_no_boot()
    guest.delete()
    b.until_lacks("roamer")


@libvirt.row()
def foreign_copies(site: Site) -> None:
    """A foreign guest stays known without its service, and its copied disk is never forgotten."""
    a, b, c = site.hosts
    guest = start_writer(site, "astray")
    second, third = guest.path("second"), guest.path("third")
    guest.migrate_by_hand(b)
    site.stop_service(b)
    site.until_unwell("may still run on b")
    time.sleep(8)
    site.says("group show astray", "manually started guest on b")
    site.start_service(b)
    guest.until_adoptable()
    guest.migrate_by_hand(a)
    a.sh("virsh suspend astray; sleep 3; virsh resume astray")
    guest.revert()

    guest.copy_disk("second")
    guest.write_block()
    guest.until_adoptable()
    site.refuses("group adopt astray", "astray.second, which the definition does not name")
    site.qctl("group adopt astray --yes")
    guest.until_defines(second.name)
    guest.check_no_boot()
    guest.crash_and_compare()

    guest.migrate_by_hand(c)
    guest.copy_disk("third")
    guest.write_block()
    site.refuses("group adopt astray", third.name)
    c.power_off()
    site.until_unwell("may still run on c")
    site.refuses("group release astray --node c", "add --yes")
    site.qctl("group release astray --node c --yes --wait 0")
    guest.until_shows(rf"has failed.*boot_from={third} \(boot_from={second} ", 120)
    guest.check_no_boot()
    guest.set(f"boot_from={third}")
    guest.until_boots_with_blocks()
    site.heal()
    guest.delete()


@libvirt.row()
def unheard_migrations(site: Site) -> None:
    """A guest that is migrated by hand to a node without a service, or in a hold, boots nowhere."""
    a, b, c = site.hosts
    guest = Guest(site, "unheard")
    guest.unlock()
    guest.start()
    guest.migrate_unheard(b)
    a.sh("systemctl restart qctl")
    site.until_unwell("qctl group release unheard --node a --yes")
    site.start_service(b)
    guest.until_adoptable()

    guest.migrate_unheard(c)
    time.sleep(3)
    guest.check_no_boot()
    guest.virsh("destroy")
    site.qctl("group release unheard --node b --yes")
    guest.until_boots()
    site.start_service(c)
    site.until_well()

    guest.move(a)
    site.qctl("group hold unheard")
    guest.send_by_hand(c)
    a.until_says("events", "unheard runs on c")
    guest.send_by_hand(a)
    a.until_says("events", "unheard was migrated from c")
    site.qctl("group unhold unheard")
    site.until_well()
    guest.check_no_boot()
    guest.delete()
