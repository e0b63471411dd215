"""Networks fail, and machines get new addresses."""

import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from matrix import network
from matrix.checks import expect, find, say, together, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.machine import Machine
from matrix.manual import manual
from matrix.namespace import Namespace
from matrix.rows import setup

NETWORKS = "lan", "back"
# The manual's example of a move to other subnets.
NEW_SUBNETS = {"lan": "10.11.0", "back": "10.12.0"}
STARTS = {
    name: manual("operate/nodes.md", f"   {name}# qctl cluster start --address 10.11")
    for name in "abc"
}
ALERTS = WORK / "alerts"
# How long changes are timed after a network has failed. That includes every timeout of a link.
TIMED_S = 5
# How long the loss of a network may delay a change under the profile `default`.
CHANGE_S_MAX = 1


class Host(Namespace):
    """A machine whose addresses can change, and then outlast its power."""

    def __init__(self, name: str, number: int, networks: tuple[str, ...]) -> None:
        self.addresses = {one: network.address(one, number) for one in networks}
        super().__init__(name, number, networks)

    def address_on(self, name: str) -> str:
        return self.addresses[name]

    def set_address(self, name: str, address: str) -> None:
        self.addresses[name] = address
        self.sh(f"ip -4 address flush dev {name}; ip address add {address}/24 dev {name}")

    def boot(self) -> None:
        super().boot()
        for name in NETWORKS:
            self.set_address(name, self.addresses[name])

    @contextmanager
    def without(self, name: str) -> Iterator[None]:
        """Pulls a cable. The interface then loses its address, as under systemd-networkd."""
        with self.unplugged(name):
            self.sh(f"ip -4 address flush dev {name}")
            yield
        self.set_address(name, self.addresses[name])


def hosts(cluster: Cluster[Host]) -> list[Host]:
    return [machine for machine in cluster.members() if isinstance(machine, Host)]


def until_advises(node: Machine, pattern: str) -> re.Match[str]:
    return node.until_says("status", rf"NEXT[\s\S]*?{pattern}")


def until_alerted(words: str) -> None:
    until(f"an alert with {words!r}", lambda: words in ALERTS.read_text())


def check_failover(cluster: Cluster[Host]) -> None:
    cluster.check_failover(cluster.workloads[0])


def is_extra(variant: dict[str, str]) -> bool:
    return variant["quorum"] == "hosted"


@setup(quorum=("disk", "witness", "hosted"))
def networks(quorum: str) -> Cluster[Host]:
    cluster = build(Host, quorum, "abc" if quorum == "hosted" else "ab", NETWORKS)
    cluster.form()
    cluster.add_workload("web")
    ALERTS.touch()
    cluster.nodes[0].write(WORK / "alert", f'#!/bin/sh\necho "$QCTL_TEXT" >>{ALERTS}\n')
    cluster.qctl(f"alert set log program={WORK}/alert events=conditions")
    cluster.until_healthy()
    return cluster


@networks.row(long=is_extra)
def dead_switch(cluster: Cluster[Host]) -> None:
    """The cluster boots and commits with either switch dead, and status and an alert name it."""
    ALERTS.write_text("")
    for host in hosts(cluster):
        host.power_off()
    for host in hosts(cluster):
        host.boot()
    with together(*(host.without("back") for host in hosts(cluster))):
        for host in hosts(cluster):
            host.start_service()
        cluster.workloads[0].until_runs_after(time.monotonic())
        until_advises(cluster.nodes[0], "repair network back")
        until_alerted("lacks its address")
    cluster.until_healthy()
    with together(*(host.without("lan") for host in hosts(cluster))):
        until_advises(cluster.nodes[0], "repair network lan")
        cluster.member().qctl("config set apps/over=back")
    check_failover(cluster)


def slowest_change(node: Machine) -> float:
    slowest_s, end = 0.0, time.monotonic() + TIMED_S
    while (began := time.monotonic()) < end:
        reply = node.api.request("/config", {"entries": {"apps/time": str(began)}})
        expect(reply, "a change has failed")
        slowest_s = max(slowest_s, time.monotonic() - began)
    return slowest_s


@networks.row(long=is_extra)
def silent_switch(cluster: Cluster[Host]) -> None:
    """A switch that drops all packets delays no change by more than a second, and is named."""
    ALERTS.write_text("")
    began = time.monotonic()
    for name in NETWORKS * 2:
        member, ports = cluster.member(), [host.port(name) for host in hosts(cluster)]
        with ThreadPoolExecutor() as pool:
            changes = pool.submit(slowest_change, member)
            time.sleep(0.5)
            with network.changed({port: ("nomaster", f"master {name}") for port in ports}):
                say(f"without {name}, the slowest change took {changes.result():.2f} s")
                expect(changes.result() <= CHANGE_S_MAX, f"that is more than {CHANGE_S_MAX} s")
                until_advises(member, f"repair network {name}")
                until_alerted("cannot reach")
        cluster.until_healthy()
    cluster.workloads[0].longest_pause(began)
    check_failover(cluster)


@networks.row(quorum=["witness"])
def witness_cable(cluster: Cluster[Host]) -> None:
    """A node and the witness both report a network that the witness has lost."""
    with (witness := hosts(cluster)[-1]).without("back"):
        until_advises(cluster.nodes[0], "repair network back")
        witness.says("witness status", "lacks its address")
    check_failover(cluster)


@networks.row(quorum=["witness"])
def witness_tunnel(cluster: Cluster[Host]) -> None:
    """Status names the MTU when the paths to the witness drop large packets."""
    ports = map(hosts(cluster)[-1].port, NETWORKS)
    with network.changed(dict.fromkeys(ports, ("mtu 1400", "mtu 1500"))):
        until_advises(cluster.owner(), r"the\s+MTU")
    check_failover(cluster)


@networks.row()
def one_way_block(cluster: Cluster[Host]) -> None:
    """A member that the owner's packets do not reach points to the owner, and to no recovery."""
    owner, member = cluster.owner(), cluster.member()
    with owner.unheard_by(member):
        until_advises(member, f"run qctl status on {owner.name}")
        expect(owner.status().get("owner") == owner.name, "the owner has changed")
        if cluster.disks:
            until_advises(member, "may block only one direction")
            expect("cluster recover" not in member.output("status"), "a recovery is advised")
    check_failover(cluster)


@networks.row(long=is_extra)
def new_lease(cluster: Cluster[Host]) -> None:
    """The advised command restores a running node after DHCP replaces one address, or both."""
    node = cluster.member()
    for offset, names in (20, NETWORKS[:1]), (30, NETWORKS):
        for name in names:
            node.set_address(name, network.address(name, offset + node.number))
        node.sh(until_advises(node, "(qctl cluster start --address .*?)   ")[1])
        cluster.until_healthy()
    check_failover(cluster)


@networks.row()
def missed_change(cluster: Cluster[Host]) -> None:
    """A node that was off while the other nodes got new addresses rejoins by itself."""
    (absent := cluster.member()).power_off()
    for node in cluster.running():
        new = {name: network.address(name, 50 + node.number) for name in NETWORKS}
        for name, address in new.items():
            node.sh(f"ip address add {address}/32 dev {name}")
        node.qctl(f"node set {node.name} address={','.join(new.values())}")
        for name, address in new.items():
            node.set_address(name, address)
        node.qctl(f"config set apps/moved={node.name}")
    cluster.power_on(absent)
    check_failover(cluster)


@contextmanager
def moved_to_new_subnets(cluster: Cluster[Host]) -> Iterator[None]:
    """The caller starts the nodes. A witness then joins again, as the manual says."""
    cluster.qctl("cluster stop")
    for host in hosts(cluster):
        host.power_off()
        host.addresses |= {name: f"{subnet}.{host.number}" for name, subnet in NEW_SUBNETS.items()}
    cluster.power_on(*hosts(cluster))
    yield
    if witness := cluster.witness:
        witness.power_off()
        witness.boot()
        cluster.admit(witness)


@networks.row(alone=True)
def new_subnet(cluster: Cluster[Host]) -> None:
    """The manual's commands move all machines to other subnets."""
    with moved_to_new_subnets(cluster), ThreadPoolExecutor() as terminals:
        starts = []
        for node in cluster.nodes:
            starts.append(terminals.submit(node.sh, STARTS[node.name].partition("# ")[2]))
            until(f"the service of {node.name}", node.status)
        for start in starts:
            start.result()
    for name in NETWORKS:
        cluster.qctl(f"network remove {name}")
    check_failover(cluster)


def advised(text: str) -> str:
    return find("next: +qctl (.*?)(   |$)", text)[1]


@networks.row(alone=True)
def new_subnet_unprepared(cluster: Cluster[Host]) -> None:
    """The lines `next:` alone are enough to move all machines to other subnets."""
    with moved_to_new_subnets(cluster):
        for previous, node in zip([None, *cluster.nodes], cluster.nodes, strict=False):
            text = node.output(f"{advised(node.output('cluster start'))} --wait 10s")
            # With a shared disk, the command may succeed without a named peer.
            if previous and "next:" in text:
                # The last node names one that is not the first, and learns the rest from it.
                node.qctl(advised(text).replace("ADDRESS", previous.address_on("lan")))
    check_failover(cluster)
