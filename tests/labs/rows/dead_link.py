"""A second network that belongs to systemd-networkd, which needs a carrier to set an address."""

import time

from matrix.checks import expect, until
from matrix.cluster import Cluster, build
from matrix.network import ip
from matrix.rows import setup
from matrix.systemd import Systemd


def configure(node: Systemd) -> None:
    # The harness has given the LAN its address, but network-online.target must see a link.
    # The manual advises `RequiredForOnline=no` for a second network.
    node.after_boot = f"""
        ip address flush dev back; mkdir -p /etc/systemd/network; cd /etc/systemd/network
        printf '%s\\n' [Match] Name=lan [Network] KeepConfiguration=yes >lan.network
        printf '%s\\n' [Match] Name=back [Network] Address={node.address_on("back")}/24 \
            [Link] RequiredForOnline=no >back.network
    """


def has_second_address(node: Systemd) -> bool:
    return node.address_on("back") in node.sh("ip -4 address show dev back")


@setup()
def networkd() -> Cluster[Systemd]:
    cluster = build(Systemd, "disk", "ab", ("lan", "back"), configure)
    for node in cluster.nodes:
        node.sh("systemctl enable --now systemd-networkd")
    until("the second addresses", lambda: all(map(has_second_address, cluster.nodes)))
    cluster.form()
    return cluster


@networkd.row()
def power_cut_with_a_dead_switch(cluster: Cluster[Systemd]) -> None:
    """The group runs while a link has no carrier, status names it, and its repair restores all."""
    web = cluster.add_workload("web")
    for node in cluster.nodes:
        node.power_off()
    for node in cluster.nodes:
        node.boot()
        ip(f"link set {node.port('back')} down")
        node.sh("systemctl enable --now systemd-networkd")
        node.start_service()
    web.until_runs_after(time.monotonic())
    expect(not any(map(has_second_address, cluster.nodes)), "a dead link has its address")
    cluster.nodes[0].until_says("status", "repair network")
    expect(not cluster.status()["healthy"], "a cluster with a dead link is healthy")
    ip(*(f"link set {node.port('back')} up" for node in cluster.nodes))
    cluster.check_failover(web)
