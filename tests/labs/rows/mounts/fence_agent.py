"""`fence_qctl` on NVMe with native multipath."""

from matrix.checks import expect, guarantee
from matrix.qemu.machine import Qemu
from matrix.qemu.transports import Nvme, Role
from rows.mounts.contenders import Contenders, mounts

ONE_ACTIVE_PORT: list[tuple[Role, Role]] = [("active", "standby"), ("standby", "active")]


def agent(node: Qemu, action: str, victim: Qemu, expected: int = 0) -> None:
    words = f"action={action} plug={victim.name} nodes=b,c devices={Nvme.disk} accept_no_aptpl=1"
    done = node.attempt("fence_qctl", words.replace(" ", "\n") + "\n")
    expect(done.returncode == expected, f"{action} on {node.name}: {done}")


def can_write(node: Qemu) -> bool:
    return node.succeeds(f"dd if=/dev/zero of={Nvme.disk} bs=4k count=1 conv=fsync")


@mounts.row(transport=["nvme"], alone=True)
def fence(san: Contenders) -> None:
    """A fenced node can write through neither port, and cannot fence back."""
    # The victim is unfenced first, and so holds the reservation.
    victim, survivor = san.nodes
    for node in san.nodes:
        node.sh("ln -sf qctl /usr/bin/fence_qctl")
        agent(node, "on", node)
        expect(can_write(node), f"{node.name} cannot write after `on`")
    agent(survivor, "off", victim)
    agent(survivor, "status", victim, expected=2)
    for roles in ONE_ACTIVE_PORT:
        san.set_roles(*roles)
        guarantee(not can_write(victim), f"a fenced node has written with {roles}")
        expect(can_write(survivor), f"the survivor cannot write with {roles}")
    san.set_roles("active", "active")
    agent(victim, "off", survivor, expected=1)
    agent(survivor, "monitor", survivor)
    agent(victim, "on", victim)
    expect(can_write(victim), "an unfenced node cannot write")
    # Without --key, a host must recognise its registration by its host ID.
    for node in victim, survivor:
        node.qctl(f"disk pr unregister {Nvme.disk}")
