"""Random faults, and a second holder of the address that the judge must notice."""

import time
from contextlib import ExitStack

from matrix.checks import say, until
from matrix.lab import lab
from matrix.machine import Machine
from matrix.network import ip
from rows.nginx.address_judge import ADDRESS, PATIENCE_S
from rows.nginx.mounted import mounted_nginx
from rows.nginx.site import Site, nginx

MAIN = '"$(systemctl show --value --property MainPID "$unit")"'
# Nothing undoes these. Each fails if it finds no process.
COMMANDS = {
    "kill-qctl": f"pid={MAIN}; [ $pid != 0 ] && kill -KILL $pid",
    "hang-qctl": f"pid={MAIN}; [ $pid != 0 ] && kill -STOP $pid",
    "kill-unit": f'[ {MAIN} != 0 ] && systemctl kill --signal KILL "$unit"',
    "restart-unit": 'systemctl restart --no-block "$unit"',
    "kill-nginx": "pid=$(pgrep --oldest --exact nginx) && kill -KILL $pid",
    "hang-nginx": "pid=$(pgrep --exact nginx) && kill -STOP $pid",
}
FAULTS = [*COMMANDS, "pause-disk", "cut-disk", "cut-link", "pause-host", "power-loss"]
# From less than the pause that a command survives to more than a takeover, for the default profile.
# A fault of one host with the last duration lasts until another host serves the page.
DURATIONS_S = (0.2, 1.0, 3.0, 6.0)
OPTIONS = {"plain": "", "freezing": "--freeze-for 90s"}


def run_command(site: Site, fault: str, host: Machine) -> bool:
    """Returns whether the fault has found its victim."""
    old = " ".join(host.sh("pgrep --exact nginx || :").split())
    if "missed" in site.on(host, f"{COMMANDS[fault]} || echo missed"):
        return False
    # A service may outlive a fault for a while, which must not count as its return.
    left = f"for pid in {old}; do [ ! -e /proc/$pid ] || echo $pid; done"
    until("the old nginx to end", lambda: not host.sh(left), PATIENCE_S, site.judge.pace / 2)
    return True


def harm_for_a_while(site: Site, fault: str, host: Machine, seconds: float) -> None:
    with ExitStack() as undo:
        if fault == "pause-disk":
            undo.enter_context(site.array.frozen())
        elif fault == "cut-disk":
            undo.enter_context(host.silenced(*(one for one in host.networks if "fabric" in one)))
        elif fault == "cut-link":
            undo.enter_context(host.unplugged("lan"))
        elif fault == "pause-host":
            # The host is excused until it has run a command again.
            undo.enter_context(site.judge.excusing(host.number))
            undo.callback(host.sh, "true")
            undo.enter_context(host.frozen())
            if not site.is_mounted:
                # A container's kernel would still answer.
                undo.enter_context(host.silenced("lan"))
        else:
            host.power_off()
            undo.callback(site.power_on, host)
        if seconds == DURATIONS_S[-1] and fault != "pause-disk":
            site.judge.until_served(other_than=host.number)
        else:
            # The profile classic is about ten times slower.
            time.sleep(seconds * (10 if site.is_mounted else 1))


def check_each_host_serves(site: Site) -> None:
    """Stops one owner after another, so that no host can have dropped out unnoticed."""
    for _ in site.hosts[1:]:
        site.on(host := site.owner(), 'systemctl stop "$unit"')
        site.judge.until_served(other_than=host.number)
    for host in site.hosts:
        site.on(host, 'systemctl start --no-block "$unit"')


@nginx.row(options=OPTIONS)
@mounted_nginx.row(options=OPTIONS, long=True)
def random_faults(site: Site, options: str) -> None:
    """No two hosts ever answer for the address, the page returns, and each host can still serve."""
    site.use(OPTIONS[options])
    dice, faults, done = lab.random, lab.draws(FAULTS), 0
    while done < lab.rounds(len(FAULTS), len(FAULTS) if site.is_mounted else 100):
        fault, seconds, anybody = next(faults), dice.choice(DURATIONS_S), dice.choice(site.hosts)
        host = site.owner() if dice.random() < 0.85 or "nginx" in fault else anybody
        began = time.time()
        say(f"{time.strftime('%T')} {fault} on {host.name}, while {site.owner().name} serves")
        if fault not in COMMANDS:
            harm_for_a_while(site, fault, host, seconds)
        elif not run_command(site, fault, host):
            say("  found no process, and is not counted")
            continue
        site.judge.until_served()
        say(f"  down for {site.judge.visitor.downtime(began).seconds:.1f} s")
        done += 1
    check_each_host_serves(site)


@nginx.row()
@mounted_nginx.row(long=True)
def sabotage(site: Site) -> None:
    """The judge notices by ARP and by TCP that the lab has added the address to a second host."""
    second = next(host for host in site.hosts if host is not site.owner())
    change = f"ip address %s {ADDRESS}/24 dev {second.interface('lan')}"
    second.sh(change % "add")

    def is_noticed() -> bool:
        return all(f"by {name}" in str(site.judge.violations) for name in ("ARP", "TCP"))

    until("the judge to notice two hosts by ARP and by TCP", is_noticed, 30)
    second.sh(change % "delete")
    ip(f"neighbour flush to {ADDRESS}")
    # Answers may still be under way.
    time.sleep(site.judge.pace)
    site.judge.violations.clear()
    site.judge.until_served()
