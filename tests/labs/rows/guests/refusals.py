"""Guests that a node cannot run."""

from matrix.checks import expect, find
from rows.guests.guest import Guest, Writer
from rows.guests.hosts import Site, libvirt

SECRET = "0b5c7a52-6f0e-4f5b-9d43-0c1d8e2f3a4b"
ENCRYPTION = f"<encryption format='luks'><secret type='passphrase' uuid='{SECRET}'/></encryption>"
HUGE_PAGES = "<memoryBacking><hugepages><page size='16' unit='G'/></hugepages></memoryBacking>"
INTERFACE = "<interface type='network'><source network='lan'/></interface>"
# The words of each refusal, and the change of the definition that earns it.
FLAWS = {
    "cache='none'": (" cache='none'", ""),
    "huge pages": ("<os>", f"{HUGE_PAGES}<os>"),
    "pc-i440fx-0.9": ("'pc'", "'pc-i440fx-0.9'"),
    f"no secret {SECRET}": ("</disk>", f"{ENCRYPTION}</disk>"),
    "no active network lan": ("<devices>", f"<devices>{INTERFACE}"),
}


@libvirt.row()
def flawed_definitions(site: Site) -> None:
    """A definition is refused if it is unsafe in a cluster, or needs what the nodes lack."""
    guest = Writer(site, "needy")
    sound, unshared = guest.file.read_text(), f"group create needy --fence none --vm {guest.file}"
    site.refuses(unshared, "on a local file system")
    for words, (old, new) in FLAWS.items():
        guest.file.write_text(sound.replace(old, new))
        site.refuses(guest.creation(), words)
    network = "<network><name>lan</name><forward mode='bridge'/><bridge name='guests'/></network>"
    site.a.virsh("net-create /dev/stdin", network)
    lack = "b cannot run vm: libvirt on this node has no active network lan"
    find(lack, site.qctl(guest.creation("--dry-run")))

    guest.file.write_text(sound)
    guest.edit("type='file'", "type='volume'")
    guest.edit(f"file='{guest.image}'", "pool='own' volume='needy.qcow2'")
    site.refuses(guest.creation(), "no volume needy.qcow2 in the pool own")
    for host in site.hosts:
        host.sh(f"mkdir -p /srv/own; cp {guest.image} /srv/own")
        host.virsh("pool-create-as own dir --target /srv/own")
    site.refuses(unshared, "on a local file system")


@libvirt.row()
def waiver(site: Site) -> None:
    """The waiver of a guest's fence is none for its file system."""
    guest = Writer(site, "waived")
    guest.add("devices", "<tpm><backend type='emulator' persistent_state='yes'/></tpm>")
    guest.edit(guest.image, "/srv/waived/image")
    plan = site.qctl(guest.creation("--dry-run --disk /dev/null:/srv/waived"))
    find("resources/vm/parameters/fence = none", plan)
    expect("resources/disk/parameters/fence" not in plan, "the file system is not fenced")


@libvirt.row()
def file_of_one_host(site: Site) -> None:
    """A guest of libvirt loses its autostart only to a group, and stays where its CD is."""
    a, guest, lack = site.a, Guest(site, "odd"), "/root/tools.iso does not exist on this node"
    drive = "<disk device='cdrom'><source file='/root/tools.iso'/><target dev='hdc'/></disk>"
    guest.add("devices", drive)
    a.sh(f"truncate --size 1M /root/tools.iso; virsh define {guest.file}; virsh autostart odd")
    a.refuses(guest.creation("--only nowhere", "odd"), "nowhere")
    find("odd", a.virsh("list --all --autostart"))
    find(f"b cannot run vm: {lack}", a.qctl(guest.creation("", "odd")))
    guest.until_boots()
    guest.until_runs_on(a)
    expect(not a.virsh("list --all --autostart").strip(), "libvirt starts it with the machine")
    site.refuses("group move odd b", lack)
    guest.delete()
    a.until_lacks("odd")
    guest.check_no_boot()


@libvirt.row()
def processors(site: Site) -> None:
    """A guest does not move to a processor that lacks a feature, but libvirt's default runs."""
    picky, plain = Guest(site, "picky"), Writer(site, "plain")
    features = "<feature policy='require' name='popcnt'/><feature policy='disable' name='svm'/>"
    picky.add("domain", f"<cpu><model>qemu64</model>{features}</cpu>")
    picky.start()
    site.refuses("group move picky c", "popcnt")
    picky.check_no_boot()
    picky.delete()
    model = "<model fallback='forbid'>qemu64</model>"
    plain.add("domain", f"<cpu mode='custom' match='exact' check='none'>{model}</cpu>")
    plain.start(site.c)
    plain.virsh("snapshot-create-as", "known --disk-only")
    site.refuses("group move plain a", "virsh snapshot-delete plain known --metadata")
    plain.delete()
