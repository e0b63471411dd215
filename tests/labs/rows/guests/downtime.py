"""The downtime of a move, next to that of `virsh migrate`."""

from statistics import median

from matrix.checks import until
from matrix.lab import lab
from rows.guests.guest import Guest
from rows.guests.hosts import Host, Site, libvirt
from rows.guests.observer import BUSY, IDLE

NO_RESUME = '#!/bin/sh\ncase "$*" in *" resume "*ours*) exit 1 ;; esac\nexec /usr/bin/virsh "$@"\n'


def send_paused(guest: Guest, target: Host) -> None:
    """The lower limit for a guest that arrives paused.

    A client that is already connected to the target resumes it at libvirt's event, with no word
    from the source, no log and no reservation.
    """
    event, log = "event --event lifecycle --timeout 60", guest.path("resumed")
    log.write_text("")
    until(f"{target} to forget {guest}", lambda: not target.succeeds(f"virsh domstate {guest}"))
    client = target.spawn(f"stdbuf -oL virsh -q 'uri; {event}; {event}; resume {guest}'", log)
    until("the client", log.read_text)
    guest.send_by_hand(target, "--auto-converge --suspend")
    client.wait()


@libvirt.row(long=True, load=["idle", "busy"])
def downtime(site: Site, load: str) -> None:
    """Measures the downtime of moves, none of which starts virsh while the guest stands still."""
    a, b, loop = site.a, site.b, BUSY if load == "busy" else IDLE
    ours, theirs = (Guest(site, f"{name}-{load}", True, loop) for name in ("ours", "theirs"))
    ours.fence = f"emu:{ours.path('lun')}?nexus=hosts,none"
    ours.unlock()
    theirs.unlock()
    ours.start()
    a.virsh(f"create {theirs.file}")
    theirs.until_runs_on(a)
    for host in a, b:
        host.write("/usr/local/bin/virsh", NO_RESUME)
        if load == "busy":
            host.tc("qdisc add dev lan root tbf rate 1gbit burst 256k latency 5ms")
    for _ in range(lab.rounds(3, 9)):
        source = ours.host
        ours.move(site.cluster.other(source))
        source.until_lacks(ours.name)
        theirs.send_by_hand(b, "--auto-converge")
        send_paused(theirs, a)
    for host in a, b:
        host.sh("rm /usr/local/bin/virsh; tc qdisc delete dev lan root || :")
    ours.check_no_boot()
    theirs.virsh("destroy")
    ours.delete()
    own, others = median(ours.observer.downtimes_ms()), theirs.observer.downtimes_ms()
    plain, paused = median(others[::2]), median(others[1::2])
    print(f"medians: qctl {own:.0f} ms, virsh migrate {plain:.0f} ms, ratio {own / plain:.2f}")
    print(f"libvirt alone, arriving paused: {paused:.0f} ms")
