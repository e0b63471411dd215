"""Hosts that lose their lease or their power, or that shut down."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from matrix.checks import Failed, SafetyViolation, find, until
from matrix.lab import lab
from rows.guests.guest import Guest
from rows.guests.hosts import Host, Site, libvirt
from rows.guests.moves import start_fenced


@contextmanager
def without_lease(host: Host) -> Iterator[None]:
    host.sh(f"kill -STOP {host.service()}")
    yield
    host.sh(f"kill -CONT {host.service()}")


@libvirt.row()
def lost_lease(site: Site) -> None:
    """A guest without a lease is frozen. It continues only if it has not booted elsewhere."""
    a, b, c = site.hosts
    guest = start_fenced(site, "frozen")
    for host in c, b:
        guest.move(host)
        site.qctl(f"group set frozen prefer= only={host}")
        with without_lease(host):
            until("the guest to stand still", lambda: not guest.observer.present_sender(), 30)
            if host is b:
                scope = find("^0::(.*)", b.sh(f"cat /proc/{b.process_of('frozen')}/cgroup"))[1]
                find("frozen 1", b.sh(f"cat '/sys/fs/cgroup{scope}/cgroup.events'"))
        guest.until_runs_on(host)
        site.qctl("group set frozen only=")
        site.until_well()
    guest.check_no_boot()
    with without_lease(b):
        guest.until_runs_on(a, c)
    b.until_lacks("frozen")
    site.heal()
    guest.delete()


@libvirt.row()
def hung_monitor(site: Site) -> None:
    """The service freezes the guest of a host that is cut off while monitor and keepers hang."""
    a, b, c = site.hosts
    guest = start_fenced(site, "hung")
    guest.move(b)
    site.until_well()
    monitor = b.sh("pgrep --full --oldest '^grp-monitor '").strip()
    processes = " ".join([monitor, *b.sh(f"pgrep --parent {monitor}").split()])
    b.sh(f"kill -STOP {processes}")
    with b.silenced():
        guest.until_runs_on(a, c)
    # A guest that still ran on b would now reach the observer again.
    b.until_says("events", "the service froze hung.vm", 30)
    time.sleep(2)
    # The service may have ended the keepers by now.
    b.attempt(f"kill -CONT {processes}")
    b.until_lacks("hung")
    site.heal()
    guest.delete()


@libvirt.row()
def lost_host(site: Site) -> None:
    """As the plan says, the guest of a lost host boots elsewhere, and its companion follows."""
    guest = start_fenced(site, "lost")
    companion = site.cluster.add_workload("companion", "--with lost")
    site.says("plan node-fails a", "can absorb")
    began = time.monotonic()
    site.a.power_off()
    guest.until_boots()
    print(f"the guest booted after {time.monotonic() - began:.1f} s")
    site.until_says("group show companion", f"online on {guest.host}", 30)
    companion.until_runs_after(time.monotonic())
    print(f"a command was down for {companion.longest_gap(began)} s")
    site.qctl("group delete companion --yes")
    site.heal()
    guest.delete()


@libvirt.row()
def power_loss_in_a_move(site: Site) -> None:
    """A guest never runs twice if the source or the target of its move loses power."""
    guest, rounds = start_fenced(site, "torn"), lab.rounds(2, 10)
    began = time.monotonic()
    site.qctl("group move torn")
    takes_s = time.monotonic() - began
    for number in range(rounds):
        source, boots = guest.host, guest.observer.boots()
        target = site.cluster.other(source)
        lost = source if number % 2 else target
        # The moments are spread over a whole move, from the request until a little after its end.
        after_s = takes_s * (number + lab.random.random()) / rounds
        site.qctl(f"group move torn {target} --wait 0")
        time.sleep(after_s)
        lost.power_off()
        guest.until_shows(f"online on [^{lost}]  ", 240)
        guest.until_runs_on(*site.cluster.running())
        outcome = f"it runs on {guest.host} after {guest.observer.boots() - boots} boots"
        print(f"{source} to {target}, {lost} lost power after {after_s:.2f} s: {outcome}")
        guest.observer.check_ran_once()
        site.heal()
    guest.delete()


@libvirt.row()
def shutdown(site: Site) -> None:
    """A host that shuts down waits until its guest has left live, even if that takes a while."""
    a, b, c = site.hosts
    # Its systemd is slow while the service brings the unit that moves the groups away.
    slow = '#!/bin/sh\n[ "$1" != daemon-reload ] || sleep 2\nexec /bin/systemctl "$@"\n'
    b.power_off()
    b.boot()
    b.write("/usr/local/bin/systemctl", slow)
    b.start_service()
    until("the unit", lambda: b.succeeds("systemctl is-active qctl-shutdown"), 60)
    site.heal()
    guest = start_fenced(site, "leaving")
    guest.move(b)
    b.sh("systemctl start libvirt-guests")
    with b.throttled():
        b.sh("systemctl poweroff --no-block")
        guest.until_shows("moving live to .: 1[2-9] s")
    guest.until_runs_on(a, c)
    until("the end of b", lambda: not Path(f"/proc/{b.first}").exists())
    guest.check_no_boot()
    b.power_off()
    site.heal()
    guest.delete()


@libvirt.row()
def sabotage(site: Site) -> None:
    """The observer notices a guest that runs on two hosts."""
    guest = Guest(site, "double")
    guest.unlock()
    for host in site.a, site.b:
        host.virsh(f"create {guest.file}")
        guest.until_boots()
    time.sleep(1)
    for host in site.a, site.b:
        host.virsh("destroy double")
    try:
        guest.observer.check_ran_once()
    except SafetyViolation:
        # Later rows judge all guests.
        guest.observer.numbers.clear()
        return
    raise Failed("the observer has noticed nothing")
