"""A running cluster changes its timing profile."""

import time

from matrix.checks import expect, together, until
from matrix.cluster import Cluster, build
from matrix.namespace import Namespace
from matrix.rows import setup
from rows.clusters.site import keeps_process
from rows.clusters.slow_link import slow_link

# The default profile cannot cope with such a disk or witness.
DELAY_MS = 200


@setup(quorum=("disk", "witness"))
def profile(quorum: str) -> Cluster[Namespace]:
    cluster = build(Namespace, quorum, "ab")
    cluster.form()
    for node in cluster.nodes:
        cluster.add_workload(f"on-{node.name}", f"--prefer {node.name}")
    return cluster


def change_to(cluster: Cluster[Namespace], name: str, options: str = "") -> None:
    a, b, *_ = cluster.nodes
    b.says(f"cluster set profile={name} {options}", f"done: the profile is {name}")
    cluster.until_healthy()
    a.says("status", f"PROFILE +{name}")


def expect_no_freeze(cluster: Cluster[Namespace]) -> None:
    for node in cluster.nodes:
        expect("froze" not in node.qctl("events -n 500"), f"{node.name} has frozen a group")


def fail_over(cluster: Cluster[Namespace]) -> None:
    a, b, *_ = cluster.nodes
    a.power_off()
    b.until_says("group list", "on-a +is online on [bc]")
    b.qctl("config set apps/n=1")
    for workload in cluster.workloads:
        workload.check_never_ran_twice()


@profile.row(quorum=["disk"], alone=True)
def slow_disk(cluster: Cluster[Namespace]) -> None:
    """A cluster on a slow disk changes to `medium` and later back, and restarts no group."""
    (a, b), [disk] = cluster.nodes, cluster.disks
    with together(*map(keeps_process, cluster.workloads)):
        disk.serve(f"--fault 'any: delay {DELAY_MS}ms'")
        time.sleep(10)
        b.until_says("status", "nobody owns the quorum disk")
        b.says("cluster set profile=medium --dry-run", r"for about \d+ s")
        a.says("cluster set profile=medium --wait 0", "has begun")
        b.until_says("status", "waits for the old leases")
        b.says("status", "NEXT +qctl cluster set profile=medium")
        b.refuses("group stop on-a", "accepts no other change")
        change_to(cluster, "medium")
    expect_no_freeze(cluster)
    fail_over(cluster)

    disk.serve()
    a.boot()
    a.qctl("cluster start")
    until("on-a to move back", lambda: b.succeeds("qctl group move on-a a"), 60)
    (c := Namespace("c", 3, a.networks)).boot()
    cluster.admit(c)
    cluster.nodes.append(c)
    # A new node has no lease of the old profile to wait for.
    a.qctl("group create on-c --prefer c --wait 20s -- sleep 3600")
    with together(*map(keeps_process, cluster.workloads)):
        b.refuses("cluster set profile=default", "latencies do not fit default")
        change_to(cluster, "default", "--yes")
    fail_over(cluster)


@profile.row(quorum=["witness"], alone=True)
def distant_witness(cluster: Cluster[Namespace]) -> None:
    """A cluster with a distant witness changes to `medium`, freezes no group, and fails over."""
    assert cluster.witness
    with slow_link(cluster.witness, "lan", DELAY_MS / 1000):
        with together(*map(keeps_process, cluster.workloads)):
            time.sleep(10)
            change_to(cluster, "medium")
        expect_no_freeze(cluster)
        fail_over(cluster)
