"""Three hosts run four services under `qctl arbitrate`, on four LUNs of one tgt target."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple

from matrix.cgroup import Cgroup
from matrix.checks import say
from matrix.lab import lab
from matrix.namespace import Namespace
from matrix.rows import setup
from rows.contenders.contender import booted, serve_with_tgt
from rows.contenders.service import (
    DURATIONS_S,
    HARMFUL,
    HARMLESS,
    TAKEOVER_S,
    Service,
    kill_all,
    matching,
)

OPTIONS = {
    "plain": "",
    "frozen": "--freeze-for=60s",
    "logged": "--log=disk",
    "both": "--freeze-for=60s --log=disk",
}


class Site(NamedTuple):
    array: Cgroup
    hosts: list[Cgroup]
    services: list[Service]

    def settle(self) -> None:
        # A fault can still end a term until a takeover would be over.
        time.sleep(TAKEOVER_S)
        for service in self.services:
            service.check_runs()

    @contextmanager
    def sparing_all_but(self, affected: list[Service]) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.settle()
        for service in set(self.services) - set(affected):
            service.work.longest_pause(began)


@setup(packages=["tgt"])
def four_luns() -> Site:
    array = booted("array", 99, Namespace)
    hosts = [booted(f"n{number}", number, Namespace) for number in (1, 2, 3)]
    disks = zip(OPTIONS, serve_with_tgt(array, len(OPTIONS)), strict=True)
    site = Site(array, hosts, [Service(name, disk, OPTIONS[name], hosts) for name, disk in disks])
    site.settle()
    return site


@four_luns.row()
def faults_of_services(site: Site) -> None:
    """No service runs twice, and a fault or a mistake restarts none but the one that it harms.

    Each round hits three services at once. No `arbitrate` may exit unasked.
    """
    drawn = lab.draws(HARMLESS + HARMFUL)
    for _ in range(lab.rounds(16, 62)):
        faults = {service: next(drawn) for service in lab.random.sample(site.services, 3)}
        say(", ".join(f"{it.name} on {it.owner().name}: {faults[it].__name__}" for it in faults))
        harmed = [service for service, fault in faults.items() if fault in HARMFUL]
        with site.sparing_all_but(harmed), ThreadPoolExecutor(3) as pool:
            for played in [pool.submit(fault, service) for service, fault in faults.items()]:
                played.result()


@four_luns.row()
def faults_of_hosts(site: Site) -> None:
    """No service runs twice, and a host's fault restarts only the services that run there."""
    drawn = lab.draws(["power", "kill by name", "link", "array"])
    for _ in range(lab.rounds(8, 16)):
        fault, host = next(drawn), lab.random.choice(site.hosts)
        seconds = lab.random.choice(DURATIONS_S)
        say(f"{host.name}: {fault} for {seconds} s")
        local = [service for service in site.services if service.owner().machine is host]
        with site.sparing_all_but(site.services if fault == "array" else local):
            if fault in ("link", "array"):
                with host.silenced() if fault == "link" else site.array.frozen():
                    time.sleep(seconds)
                continue
            if fault == "power":
                host.power_off()
            else:
                kill_all(matching(host, "qctl"))
            time.sleep(seconds)
            for service in site.services:
                service.start_again(service.contenders[host])
