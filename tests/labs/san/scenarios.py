"""Faults of the paths to the quorum disk. Each begins with a healthy cluster."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from guests import PORTALS, Host
from lab import expect, say
from san import San
from transports import Role

# More than the time limit of a command, and about as long as the kernel keeps a silent session.
FLAP_S = 6
TRANSITION_S = 3


@contextmanager
def under_load(san: San) -> Iterator[None]:
    """Commits changes before, during and after a fault, which must not restart the group."""
    began, owner = time.monotonic(), san.owner()
    with san.ledger.writing(san.other(owner).client):
        yield
    san.app.until_runs_after(time.monotonic())
    say(
        f"  the slowest change took {max(san.ledger.waits_s):.1f} s, the group's longest gap was "
        f"{san.app.longest_pause(began):.1f} s; the owner was {owner.name}, is {san.owner().name}"
    )


def lose_path(san: San, nodes: list[Host], path: int) -> None:
    owner = san.owner()
    with under_load(san):
        for node in nodes:
            node.pull(path)
        san.ledger.until_commits()
        for node in nodes:
            san.until_degraded(node, path)
    if not san.transport.may_give_way:
        expect(san.owner() is owner, f"{owner.name} lost the disk although it had a path")


def pull_cable(san: San, node: Host, path: int) -> None:
    """Leaves the cluster to a node that has only one path."""
    lose_path(san, [node], path)
    san.fail_over_from(san.other(node))


def lose_fabric(san: San, path: int, victim: Callable[[], Host]) -> None:
    lose_path(san, san.nodes, path)
    san.fail_over_from(victim())


def flap(san: San) -> None:
    """Returns each cable while TCP may still deliver a lost write. A new owner reads the log."""
    for path in PORTALS:
        owner = san.owner()
        with under_load(san):
            owner.pull(path)
            time.sleep(FLAP_S)
            owner.plug(path)
            san.check_stays_healthy()
    san.fail_over_from(san.owner())


def swap_roles(san: San) -> None:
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
    san.power_on(owner)
    san.until_healthy()
    # The new owner has never written through the port that now becomes active.
    change_to("active", "standby")


def add_path(san: San) -> None:
    """Gives the owner a path that it lacked when it took the disk, and then no other."""
    node = san.member()
    san.set_boot_paths(node, [1])
    node.take_power()
    san.power_on(node)
    san.set_boot_paths(node, PORTALS)
    try:
        san.fail_over_from(san.other(node))
    finally:
        node.sh(f"connect {PORTALS[2]}")
    san.repair()
    san.check_stays_healthy()
    pull_cable(san, node, 1)


SCENARIOS: dict[str, Callable[[San], None]] = {
    "owner-cable-1": lambda san: pull_cable(san, san.owner(), 1),
    "owner-cable-2": lambda san: pull_cable(san, san.owner(), 2),
    "member-cable-1": lambda san: pull_cable(san, san.member(), 1),
    "member-cable-2": lambda san: pull_cable(san, san.member(), 2),
    "fabric": lambda san: lose_fabric(san, 1, san.member),
    "owner-power": lambda san: lose_fabric(san, 2, san.owner),
    "roles": swap_roles,
    "late-path": add_path,
    "flap": flap,
}
