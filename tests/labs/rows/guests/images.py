"""Snapshots, copies and backups: a guest never boots from an image that lacks its data."""

import shutil

from matrix.checks import expect, run
from rows.guests.guest import Writer, block
from rows.guests.hosts import Site, libvirt

REVERTS = "would revert it"


def start_writer(site: Site, name: str) -> Writer:
    guest = Writer(site, name)
    guest.start()
    guest.write_block()
    return guest


@libvirt.row()
def snapshots(site: Site) -> None:
    """The definition follows a snapshot, a commit and a copy. An unknown overlay stops the boot."""
    guest = start_writer(site, "kept")
    guest.snapshot("nightly")
    guest.write_block()
    guest.until_defines("kept.nightly")
    site.refuses(f"group define kept {guest.file}", REVERTS)
    guest.check_no_boot()
    guest.crash_and_compare()
    guest.move(site.b)
    guest.write_block()
    shutil.copy(guest.image, guest.path("backup"))
    guest.commit()
    guest.until_defines("kept.nightly", is_there=False)
    guest.crash_and_compare()
    guest.copy_disk("copy")
    guest.write_block()
    guest.crash_and_compare()
    guest.until_defines("kept.copy")
    guest.path("nightly").unlink()

    site.qctl("group stop kept")
    site.refuses(f"group define kept {guest.file}", REVERTS)
    late = guest.path("late")
    run("qemu-img", "create", "-q", "-f", "qcow2", "-F", "qcow2", "-b", guest.path("copy"), late)
    run("qemu-io", "-c", f"write -q {block(guest.blocks)}", late)
    guest.blocks += 1
    site.refuses("group start kept", f"boot_from={late}")
    guest.check_no_boot()
    guest.set(f"boot_from={late}")
    guest.until_boots_with_blocks()
    guest.until_defines(late.name)
    guest.delete()


@libvirt.row()
def backup_recipe(site: Site) -> None:
    """The recipes for a backup and a restore lose nothing, though a host is lost at each step."""
    guest, overlay = start_writer(site, "saved"), "& 'night' é"
    saved_blocks = guest.blocks
    guest.snapshot(overlay)
    guest.until_defines("night")
    guest.write_block()
    guest.lose_and_compare()
    shutil.copy2(guest.image, guest.path("backup"))
    guest.commit()
    guest.path(overlay).unlink()
    guest.until_defines("night", is_there=False)
    guest.write_block()
    guest.lose_and_compare()

    site.qctl("group stop saved")
    shutil.copy2(guest.path("backup"), guest.image)
    guest.blocks = saved_blocks
    site.qctl("group start saved")
    guest.until_boots_with_blocks()
    guest.delete()


@libvirt.row()
def jobs(site: Site) -> None:
    """A move is refused during a backup or a block pull, and the definition follows the pull."""
    guest = start_writer(site, "pulled")
    guest.request_backup("/run/scratch")
    site.refuses("group move pulled b", "backup job.*checked on")
    guest.virsh("domjobabort")
    guest.snapshot("flat")
    guest.virsh("blockpull", "vda --bandwidth 1 --bytes")
    site.refuses("group move pulled b", "block job.*checked on")
    guest.virsh("blockjob", "vda --bandwidth 0")
    guest.until_defines(guest.image.name, is_there=False)
    # QEMU does not flush what it has pulled.
    guest.write_block()
    guest.image.unlink()
    guest.crash_and_compare()
    guest.delete()


@libvirt.row()
def interrupted_backups(site: Site) -> None:
    """A guest boots with all its blocks after a crash, or the loss of its host, during a backup."""
    guest = start_writer(site, "interrupted")
    guest.begin_backup("first")
    guest.crash_and_compare()
    guest.begin_backup("second")
    guest.lose_and_compare()
    guest.delete()


@libvirt.row()
def revert(site: Site) -> None:
    """A revert to a snapshot is no failure, and dry runs know that a snapshot prevents a move."""
    guest, plan = start_writer(site, "undone"), "group move undone b --dry-run"
    guest.revert()
    guest.check_blocks()
    guest.virsh("snapshot-create-as", "known")
    site.until_says(plan, "would fail now.*snapshot-delete undone known")
    site.until_says("roll start --dry-run -- true", "undone cannot move live now")
    guest.virsh("snapshot-delete", "known")
    site.until_says(plan, "to b, live")
    guest.check_no_boot()
    expect("undone.vm on a has failed" not in site.a.qctl("events"), "the revert was a failure")
    guest.delete()


@libvirt.row()
def abandoned_images(site: Site) -> None:
    """However it is offered, a guest returns to an image that it has left only with boot_from."""
    guest = start_writer(site, "left")
    export, stale, second, third, link = map(guest.path, "toml stale second third link".split())
    apply, define = f"config apply {export} --yes", f"group define left {stale}"
    stale.write_text(guest.definition())
    site.qctl(f"config export >{export}")
    guest.copy_disk("second")
    guest.write_block()
    guest.until_defines(second.name)
    site.refuses(define, REVERTS)
    site.refuses(apply, REVERTS)
    guest.crash_and_compare()
    site.qctl("group stop left")
    site.refuses(apply, REVERTS)
    key = "groups/left/resources/vm/parameters/definition"
    site.refuses(f"config set {key}=\"$(tr -d '\\n' <{guest.file})\"", REVERTS)

    # The operator gives it a new image.
    shutil.copy(second, third)
    stale.write_text(guest.definition())
    site.qctl("group define left -", stale.read_text().replace(second.name, third.name))
    site.qctl("group start left")
    guest.until_boots()
    site.qctl("group stop left")
    site.refuses(define, f"boot_from={second}")
    guest.set(f"boot_from={guest.image}")
    site.qctl(apply)
    site.qctl("group start left")
    guest.until_boots()
    expect(guest.present_image() == str(guest.image), "it does not run on the chosen image")

    # The cluster also remembers the images of a deleted group, and follows links.
    guest.delete()
    site.refuses(guest.creation("", stale), f"boot_from={second}")
    export.write_text(export.read_text().replace(guest.image.name, third.name))
    site.refuses(apply, f"boot_from={third}")
    guest.create("")
    site.qctl("group stop left")
    link.symlink_to(second.name)
    stale.write_text(stale.read_text().replace(second.name, link.name))
    site.refuses(define, f"boot_from={link}")
    guest.delete()
    site.qctl(f"{guest.creation('', stale)} boot_from={link}")
    guest.delete()
