"""Live migrations."""

import re
import time
from pathlib import Path

from matrix.checks import expect, find, run, until
from matrix.lab import lab
from rows.guests.guest import Guest
from rows.guests.hosts import PROXY, SHARED, Host, Site, libvirt


def start_fenced(site: Site, name: str) -> Guest:
    """An emulated disk stands for its LUN. The kernel lab plays what a real one refuses."""
    guest = Guest(site, name, is_fast=True)
    guest.fence = f"emu:{guest.path('lun')}?nexus=hosts,none"
    guest.unlock()
    guest.start()
    return guest


@libvirt.row()
def move(site: Site) -> None:
    """A guest moves without a boot, and the key of its old host leaves its disk."""
    guest = start_fenced(site, "web")

    def keys() -> set[str]:
        said = site.qctl(f"--json disk pr keys '{guest.fence.removesuffix(',none')}'")
        return set(re.findall("0xa8[0-9a-f]*", said.lower()))

    site.says("group move web b --dry-run", "web moves from a to b, live")
    for _ in range(lab.rounds(3, 9)):
        before = keys()
        guest.move(site.cluster.other(guest.host))
        after = keys()
        expect(before and after and not before & after, f"the keys were {before}, and are {after}")
    guest.host.until_says("events", "web.*moved here live, with a downtime")
    guest.check_no_boot()
    guest.delete()


@libvirt.row()
def deaf_target(site: Site) -> None:
    """A guest stays if the target's libvirt does not answer, and the refusal names its address."""
    c, guest = site.c, start_fenced(site, "staying")
    c.sh(f"systemctl stop {PROXY}-tcp.socket {PROXY}.service")
    site.refuses("group move staying c", re.escape(f"qemu+tcp://{c.address}/system"))
    c.sh(f"systemctl stop {PROXY}.service; systemctl start {PROXY}-tcp.socket")
    guest.until_runs_on(site.a)
    guest.check_no_boot()
    guest.delete()


@libvirt.row()
def slow_move(site: Site) -> None:
    """A slow move shows its progress, survives a restart of the service, and is called off."""
    a, b, guest = site.a, site.b, start_fenced(site, "slow")
    with a.throttled():
        site.qctl("group move slow b --wait 0")
        guest.until_shows("moving live to b: .* left")
        site.refuses("group move slow c", "is migrating")
        a.sh("systemctl restart qctl")
        site.until_accepts("group move slow a")
    b.until_lacks("slow")
    guest.until_runs_on(a)
    guest.check_no_boot()
    guest.delete()


@libvirt.row()
def virt_manager(site: Site) -> None:
    """A definition of virt-manager moves with an address, is exported, and is changed."""
    guest = Guest(site, "office")
    guest.file.write_text(Path(__file__).with_name("office.xml").read_text())
    guest.edit("@IMAGE@", guest.image)
    guest.edit("@SERIAL@", guest.observer.serial_port())
    guest.create("--prefer a --address 10.0.0.50/24")
    guest.until_boots()
    guest.until_runs_on(site.a)
    site.says("group move office b --dry-run", "stopped during the migration: address")
    guest.move(site.b)
    find("10.0.0.50", site.b.sh("ip -oneline address show"))
    guest.check_no_boot()
    site.qctl(f"config export >{guest.path('toml')}")
    site.says(f"config apply {guest.path('toml')} --dry-run", "unchanged")
    site.qctl("group define office -", guest.file.read_text().replace("65536", "49152"))
    find("49152 KiB", site.b.virsh("--readonly dominfo office"))
    guest.delete()


@libvirt.row()
def drain(site: Site) -> None:
    """Eight guests leave a paused node live, and a node with room for three gets three."""
    site.qctl("node set b memory=96MiB")
    guests = [Guest(site, f"g{number}") for number in range(8)]
    for guest in guests:
        site.qctl(guest.creation("--prefer a,b --wait 0"))
    for guest in guests:
        guest.until_boots()
        guest.until_runs_on(site.a)
    site.until_well()
    began = time.monotonic()
    site.qctl("node pause a --wait 190s")
    print(f"a was empty after {time.monotonic() - began:.1f} s, with 5 s to stay online")
    for guest in guests:
        guest.until_runs_on(site.b, site.c)
        guest.check_no_boot()
    on_b = sum(guest.host is site.b for guest in guests)
    expect(on_b == 3, f"b has {on_b} guests")
    for guest in guests:
        guest.delete()
    site.qctl("node resume a")
    site.qctl("config delete nodes/b/memory")


@libvirt.row()
def slow_cleanup(site: Site) -> None:
    """A guest moves back, boots again and is given back while libvirt still cleans up after it."""
    # The hosts' hook takes three seconds to release this guest.
    guest = Guest(site, "sluggish")
    site.qctl(guest.creation("--prefer a --wait 0"))
    guest.until_boots()
    for target in "ba":
        site.qctl(f"group move sluggish {target} --wait 0")
        finished = f"migration of sluggish to {target} has finished"
        site.a.until_says("events", f"{finished}|sluggish stays")
        site.a.says("events", finished)
    # A group that fails within five seconds of a move goes back instead of booting here.
    time.sleep(6)
    guest.crash()
    guest.until_boots()
    expect("already being removed" not in site.a.qctl("events"), "libvirt has refused a boot")
    guest.set("origin=a --wait 0")
    guest.delete()
    until("libvirt to have it back", lambda: site.a.defines("sluggish"), 30)


@libvirt.row()
def tunnel(site: Site) -> None:
    """With ssh, no memory travels outside the tunnel, and a host that forwards none is refused."""
    a, b, key = site.a, site.b, SHARED / "ssh"
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)

    def start_sshd(host: Host, forwards: str) -> None:
        host.sh(f"""
            mkdir -p /run/sshd; systemctl stop lab-ssh || :
            systemd-run --collect --unit lab-ssh /usr/sbin/sshd -D -f /dev/null -p 2222 -h {key} \
                -o AuthorizedKeysFile={key}.pub -o StrictModes=no -o UsePAM=yes \
                -o AllowTcpForwarding={forwards}
        """)
        until("sshd", lambda: host.sh("ss -Hlnt sport = 2222"))

    start_sshd(a, "yes")
    start_sshd(b, "no")
    guest = Guest(site, "tunnelled")
    guest.uri = f"qemu+ssh://{{address}}:2222/system?no_tty=1&no_verify=1&keyfile={key}"
    guest.start()
    site.refuses("group move tunnelled b", "ssh")
    expect(guest.observer.present_sender() == a.address, "the refusal has stopped the guest")
    start_sshd(b, "yes")
    with a.throttled(), b.throttled():
        guest.move(b)
        guest.move(a)
        for host in a, b:
            find("Sent 0 bytes", host.sh("tc -s class show dev lan; systemctl stop lab-ssh"))
    guest.check_no_boot()
    guest.delete()


@libvirt.row(alone=True)
def chosen_network(site: Site) -> None:
    """A migration uses the chosen network, and with tls=yes it needs the certificates."""
    a, b, keys = site.a, site.b, "/etc/pki/qemu"
    certify = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    authority, its_key = SHARED / "ca.pem", SHARED / "ca.key"
    a.sh(f"{certify} -subj /CN=lab -addext keyUsage=keyCertSign -keyout {its_key} -out {authority}")
    for host in a, b:
        second = f"198.51.100.{host.number}"
        host.sh(f"ip address add {second}/24 dev lan")
        site.qctl(f"node set {host} addresses={host.address}:3343,{second}:3343")
    guest = Guest(site, "private")
    guest.start()
    site.refuses("resource set private.vm network=fast", 'unknown network "fast"')
    site.until_says("network list", "198.51.100")
    name = site.says("config list networks", r"^networks/([^/]*)/prefix.*198\.51\.100")[1]
    guest.set(f"network={name} bandwidth=1 tls=yes")
    site.refuses("group move private c", "c has no address in the network")
    site.refuses("group move private b", keys)
    for host in a, b:
        host.sh(f"""
            mkdir -p {keys}; cd {keys}; cp {authority} ca-cert.pem
            {certify} -subj /CN={host} -addext subjectAltName=DNS:{host} \
                -addext basicConstraints=CA:FALSE -CA {authority} -CAkey {its_key} \
                -keyout server-key.pem -out server-cert.pem
            cp server-key.pem client-key.pem; cp server-cert.pem client-cert.pem
        """)
    with a.throttled():
        site.qctl("group move private b --wait 0")
        guest.until_shows("moving live to b: .* left")
        copies = a.sh("ss -Htn state established 'dport >= 49152 and dport <= 49215'")
        find("198.51.100.2:49", copies)
    guest.until_runs_on(b)
    guest.check_no_boot()
    guest.delete()


@libvirt.row()
def firmware_variables(site: Site) -> None:
    """A guest with UEFI moves live, and keeps its variables at the next boot."""
    guest = Guest(site, "secure")
    variables = guest.path("fd")
    # The firmware would write to the serial port.
    guest.edit(guest.observer.serial_port(), "")
    for old, new in ("'pc'", "'q35'"), (">32<", ">128<"), ("'hda'", "'sda'"):
        guest.edit(old, new)
    guest.add("domain", "<features><acpi/></features>")
    guest.add("os", "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>")
    guest.add("os", f"<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>{variables}</nvram>")
    guest.create()
    identity = f"stat --format '%i %W' {variables}"
    before = site.a.sh(identity)
    site.qctl("group move secure b")
    site.says("group show secure", "moved here live")
    site.qctl("group restart secure")
    expect(site.a.sh(identity) == before, "its firmware variables are new ones")
    guest.delete()


@libvirt.row()
def tpm(site: Site) -> None:
    """A guest with a TPM boots on another host with the same state."""
    guest = Guest(site, "trusted")
    backend = "<backend type='emulator' version='2.0' persistent_state='yes'/>"
    guest.add("devices", f"<tpm>{backend}</tpm>")
    guest.start()
    if "cmdarg-migration" not in site.a.sh("swtpm socket --print-capabilities"):
        site.refuses("group move trusted b", "swtpm 0.8")
    guest.set("live=no")
    identity = f"stat --format '%n %W' {SHARED}/tpm/*/tpm2"
    before = site.a.sh(identity)
    site.says("group move trusted b --dry-run", "its guest shuts down")
    guest.move(site.b)
    expect(site.a.sh(identity) == before, "its TPM is a new one")
    guest.delete()
