"""qctl as the fence agent and as a resource of a Pacemaker cluster, with emulated disks."""

from matrix.checks import expect, guarantee, say, until
from matrix.lab import WORK
from matrix.machine import Machine
from matrix.pacemaker import PACKAGES, Pacemaker, pairs, primitive
from matrix.rows import setup

DATA, QUORUM = f"emu:{WORK}/data", f"emu:{WORK}/quorum"
IS_LET_IN, IS_CUT_OFF = 0, 2


def fence_status(cluster: Pacemaker, node: Machine) -> int:
    ask = f"fence_qctl --action status --plug {node.name} --nodes {cluster.names.replace(' ', ',')}"
    return cluster.running()[0].attempt(f"{ask} --devices '{DATA}?nexus=looker'").returncode


def until_all_are_let_in(cluster: Pacemaker) -> None:
    until(
        "every node to be let in",
        lambda: all(fence_status(cluster, node) == IS_LET_IN for node in cluster.nodes),
        60,
    )


def holder(cluster: Pacemaker) -> str:
    found = cluster.running()[0].json(f"disk pr holder '{QUORUM}?nexus=looker'")
    expect(found.get("held"), f"nobody holds the quorum disk: {found}")
    return str(found["reservation"]["key"])


@setup(packages=PACKAGES)
def pacemaker() -> Pacemaker:
    (cluster := Pacemaker()).form()
    # A shared disk exists before its cluster.
    cluster.qctl(f"disk pr register '{DATA}?nexus=maker' --key 0x1")
    cluster.qctl(f"disk pr unregister '{DATA}?nexus=maker'")
    unfencing = pairs("meta_attributes", "disks", {"provides": "unfencing"})
    parameters = {"devices": DATA, "pcmk_host_list": cluster.names, "pcmk_reboot_action": "off"}
    cluster.configure(f"""
        {primitive("disks", "stonith:fence_qctl", 10, unfencing, **parameters)}
        <group id="service">
            {primitive("quorum", "ocf:qctl:QuorumDisk", 5, disk=QUORUM)}
            {primitive("work", "ocf:pacemaker:Dummy", 5)}
        </group>""")
    return cluster


@pacemaker.row()
def power_loss(cluster: Pacemaker) -> None:
    """A dead node is cut off, another takes its resources and disk, and it is let in again."""
    victim = cluster.node_of("work")
    until_all_are_let_in(cluster)
    before = holder(cluster)
    victim.power_off()
    say(f"the resources have moved from {victim.name} to {cluster.node_of('work').name}")
    guarantee(fence_status(cluster, victim) == IS_CUT_OFF, f"{victim.name} can still write")
    expect(holder(cluster) != before, "the dead node still holds the quorum disk")
    cluster.heal()
    until_all_are_let_in(cluster)
