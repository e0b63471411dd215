"""Faults of the paths to the quorum disk. Each begins with a healthy cluster."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from matrix.checks import expect, say
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San
from matrix.qemu.transports import PORTALS, Role
from matrix.rows import Variants

from rows.fabrics import LIO, NVMET

# More than the time limit of a command, and about as long as the kernel keeps a silent session.
FLAP_S = 6
TRANSITION_S = 3
ROLES = "owner", "member"


def scenario(**variants: Variants) -> Callable[[Callable[..., None]], None]:
    """Makes rows for both transports. The short one is the first variant on LIO."""
    first = {name: next(iter(values)) for name, values in variants.items()}

    def register(play: Callable[..., None]) -> None:
        LIO.row(long=lambda variant: variant != first, alone=False, **variants)(play)
        NVMET.row(long=lambda variant: play.__name__ != "port_roles", alone=False, **variants)(play)

    return register


@contextmanager
def under_load(san: San) -> Iterator[None]:
    """Commits changes before, during and after a fault, which must not restart the group."""
    began, owner = time.monotonic(), san.owner()
    with san.ledger.writing(san.other(owner).api):
        yield
    san.app.until_runs_after(time.monotonic())
    say(
        f"the slowest change took {max(san.ledger.waits_s):.1f} s, the group's longest gap was "
        f"{san.app.longest_pause(began):.1f} s; the owner was {owner.name}, is {san.owner().name}"
    )


def lose_path(san: San, nodes: list[Qemu], path: int) -> None:
    owner = san.owner()
    with under_load(san):
        for node in nodes:
            san.pull(node, path)
        san.ledger.until_commits()
        for node in nodes:
            san.until_degraded(node, path)
    if not san.transport.may_give_way:
        expect(san.owner() is owner, f"{owner.name} lost the disk although it had a path")


def pull_cable(san: San, node: Qemu, path: int) -> None:
    """Leaves the cluster to a node that has only one path."""
    lose_path(san, [node], path)
    san.fail_over_from(san.other(node))


@scenario(role=ROLES, path=PORTALS)
def cable(san: San, role: str, path: int) -> None:
    """Changes commit while status names a lost path, and the node takes over through its other."""
    pull_cable(san, san.owner() if role == "owner" else san.member(), path)


@scenario(victim=ROLES)
def fabric(san: San, victim: str) -> None:
    """A group keeps running when a whole fabric fails, and can still fail over."""
    lose_path(san, san.nodes, 2 if victim == "owner" else 1)
    san.fail_over_from(san.owner() if victim == "owner" else san.member())


@scenario()
def flap(san: San) -> None:
    """A cable that returns while TCP may still deliver a lost write does not damage the log."""
    for path in PORTALS:
        owner = san.owner()
        with under_load(san):
            san.pull(owner, path)
            time.sleep(FLAP_S)
            san.plug(owner, path)
            san.check_stays_healthy()
    san.fail_over_from(san.owner())


@scenario()
def port_roles(san: San) -> None:
    """The cluster stays healthy while the ports of the array swap their ALUA or ANA roles."""

    def change_to(*roles: Role) -> None:
        with under_load(san):
            san.set_roles("changing", "changing")
            time.sleep(TRANSITION_S)
            san.set_roles(*roles)
            san.check_stays_healthy()

    change_to("active", "standby")
    change_to("standby", "active")
    owner = san.owner()
    san.fail_over_from(owner)
    san.rejoin(owner)
    san.until_healthy()
    # The new owner has never written through the port that now becomes active.
    change_to("active", "standby")


@scenario()
def late_path(san: San) -> None:
    """An owner uses a path that it lacked when it took the disk, once it has no other."""
    node = san.member()
    node.sh(f"cp /etc/portals /etc/portals.all; echo {PORTALS[1]} >/etc/portals; sync")
    node.power_off()
    san.rejoin(node)
    node.sh("mv /etc/portals.all /etc/portals; sync")
    san.fail_over_from(san.other(node))
    node.sh(f"connect {PORTALS[2]}")
    san.repair()
    san.check_stays_healthy()
    pull_cable(san, node, 1)
