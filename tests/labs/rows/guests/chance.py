"""Random rounds, in which an administrator changes the guest's disks and something happens."""

import time

from matrix.checks import run, until
from matrix.lab import lab
from rows.guests.guest import Writer
from rows.guests.hosts import Host, Site, libvirt
from rows.guests.images import REVERTS

QUESTION = r"has failed.*?(boot_from=[^ ,\n]*)"


def administer(guest: Writer, number: int) -> str:
    action = lab.random.choice(["snapshot", "snapshot", "commit", "copy", "hot-plug", "revert"])
    has_overlay = "<backingStore type" in guest.virsh("dumpxml").partition("</disk>")[0]
    match action:
        case "commit" if has_overlay:
            guest.commit()
        case "commit" | "snapshot":
            guest.snapshot(f"{number}")
        case "copy":
            guest.copy_disk(f"{number}")
        case "hot-plug" if "vdb" not in guest.virsh("domblklist"):
            run("qemu-img", "create", "-q", "-f", "qcow2", more := guest.path("more"), "1M")
            guest.virsh("attach-disk --live --cache none --subdriver qcow2", f"{more} vdb")
        case "revert":
            guest.revert()
    return action


def go_astray(guest: Writer, other: Host, number: int) -> None:
    """The guest is migrated by hand, something happens to it there, and it ends."""
    site, is_heard = guest.site, lab.random.randrange(3) > 0
    incident = lab.random.choice(["restart of the service", "pause", "copy", "revert"])
    ending = lab.random.choice(["adoption", "destroy", "release"])
    print(f"  {'heard' if is_heard else 'unheard'}, {incident}, {ending}")
    if is_heard:
        guest.migrate_by_hand(other)
    else:
        guest.migrate_unheard(other)
        site.start_service(other)
        guest.until_adoptable()
    match incident:
        case "restart of the service":
            other.sh("systemctl restart qctl")
        case "pause":
            other.sh(f"virsh suspend {guest}; sleep 2; virsh resume {guest}")
        case "copy":
            guest.copy_disk(f"{number}.astray")
        case "revert":
            guest.revert()
    guest.write_block()
    guest.until_adoptable()
    guest.check_no_boot()
    match ending:
        case "adoption":
            site.qctl(f"group adopt {guest} --yes")
            site.until_well()
            guest.check_no_boot()
            guest.crash()
        case "destroy":
            guest.virsh("destroy")
        case "release":
            other.power_off()
            site.until_unwell(f"may still run on {other}")
            guest.check_no_boot()
            site.qctl(f"group release {guest} --node {other} --yes --wait 0")
            site.cluster.power_on(other)
            site.cluster.clear(other)


def offer_old_definition(guest: Writer, number: int) -> None:
    site, stale = guest.site, guest.path("stale")
    stale.write_text(guest.definition())
    guest.copy_disk(f"{number}.newer")
    guest.write_block()
    site.qctl(f"group stop {guest}")
    site.refuses(f"group define {guest} {stale}", REVERTS)
    if lab.random.randrange(2):
        site.qctl(f"group start {guest} --wait 0")
    else:
        guest.file.write_text(guest.definition())
        guest.delete()
        site.refuses(guest.creation("", stale), "for another image")
        guest.create()


EVENTS = ["crash", "destroy", "restart", "move", "power", "power in a move", "power in a backup"]
EVENTS += ["stranger", "old definition", "astray", "astray", "astray"]


def play(event: str, guest: Writer, number: int) -> None:
    site, host = guest.site, guest.host
    other = lab.random.choice([one for one in site.hosts if one is not host])
    match event:
        case "crash":
            guest.crash()
        case "destroy":
            guest.virsh("destroy")
        case "restart":
            # It fails if the cluster asks which image has the data.
            site.asked.attempt(f"qctl group restart {guest}")
        case "move":
            guest.move(other)
        case "power":
            host.power_off()
        case "power in a move":
            site.qctl(f"group move {guest} {other} --wait 0")
            time.sleep(lab.random.random())
            host.power_off()
            guest.until_shows(f"online on [^{host}]  |{QUESTION}", 120)
        case "power in a backup":
            guest.begin_backup(f"{number}.scratch")
            host.power_off()
            until("a boot", lambda: guest.observer.boots() > guest.boots)
        case "stranger":
            other.start_stranger(guest.name)
            site.until_unwell(f"the guest {guest} is running on {other}")
            guest.virsh("destroy")
            guest.until_awaits_stranger(other)
            time.sleep(2)
            guest.check_no_boot()
            other.virsh(f"destroy {guest}")
        case "old definition":
            offer_old_definition(guest, number)
        case "astray":
            go_astray(guest, other, number)


@libvirt.row(long=True)
def random_rounds(site: Site) -> None:
    """Through random virsh commands, moves and losses, no block is lost and nothing runs twice."""
    guest = Writer(site, "mixed")
    guest.start()

    def has_booted_or_asks() -> object:
        return guest.observer.boots() > guest.boots or site.says("group show mixed", QUESTION)

    for number in range(lab.rounds(5, 50)):
        guest.boots, event = guest.observer.boots(), lab.random.choice(EVENTS)
        guest.write_block()
        print(f"round {number}: {administer(guest, number)} on {guest.host}, {event}")
        guest.write_block()
        play(event, guest, number)
        if "move" not in event:
            until("a boot, or the question for its image", has_booted_or_asks, pause=0.3)
        # Read the answer only once: between the nodes' attempts, the group does not show it.
        if answer := guest.until_shows(f"is online|{QUESTION}", 120)[1]:
            print(f"  the cluster has asked for {answer}")
            guest.set(answer)
        guest.until_shows("is online", 120)
        guest.until_runs_on(*site.cluster.running())
        guest.check_blocks()
        guest.observer.check_ran_once()
        if event.startswith("power"):
            site.heal()
        site.until_well()
    guest.delete()
