"""Two nodes have no shared disk, and their witness is lost, restored or far away."""

import shutil
import time

from matrix.api import Client
from matrix.checks import find, together, until
from matrix.lab import WORK
from matrix.namespace import Namespace
from rows.clusters.site import NETWORKS, Site, until_stands_still, witness
from rows.clusters.slow_link import slow_link


def witness_of(site: Site) -> Namespace:
    assert isinstance(site.cluster.witness, Namespace)
    return site.cluster.witness


def lose_witness(site: Site) -> None:
    witness_of(site).power_off()
    until("its loss", lambda: site.cluster.status().get("disks", {}).get("may_fail") == 0, 30)


@witness.row()
def lost_under_load(site: Site) -> None:
    """No change fails and the group notices nothing while the witness loses its power."""
    # The disk of a node that has just booted must be written again, or two disks would be lost.
    time.sleep(5)
    with site.under_load():
        lose_witness(site)
        site.settle()


@witness.row()
def lost_with_a_member(site: Site) -> None:
    """The owner freezes its group when it has lost both the witness and the other node."""
    owner = site.cluster.owner()
    for workload in site.web, site.other:
        site.cluster.move(workload, owner)
    lose_witness(site)
    site.cluster.other(owner).power_off()
    until_stands_still(site.web)
    site.settle()


@witness.row()
def restored_from_a_snapshot(site: Site) -> None:
    """A witness whose files all go back in time empties its disk, and no change fails."""
    pi, snapshot = witness_of(site), WORK / "snapshot"
    with site.under_load():
        with pi.frozen():
            shutil.copytree(pi.files, snapshot, ignore=shutil.ignore_patterns("run"))
        site.cluster.until_healthy()
        time.sleep(2)
        lose_witness(site)
        # The files keep their inodes, so only the nodes can know better.
        shutil.copytree(snapshot, pi.files, copy_function=shutil.copyfile, dirs_exist_ok=True)
        pi.log.write_text("")
        site.settle()
    find("the disk was emptied", pi.log.read_text())


@witness.row()
def blackout(site: Site) -> None:
    """After all lose their power under load, one node and the witness have every change."""
    a, b = site.nodes
    with site.ledger.writing(client := Client(a.api.address)):
        site.until_changes(10)
        for machine in site.cluster.members():
            machine.power_off()
        client.address = b.api.address
        site.cluster.power_on(witness_of(site), b)
        site.web.until_runs_after(time.monotonic())
    site.ledger.check(b.api)
    site.settle()


def take_over(site: Site, changes: int, **link: float) -> None:
    """The survivor needs the witness for its majority."""
    with together(*(slow_link(witness_of(site), name, **link) for name in NETWORKS)):
        site.cluster.until_healthy()
        owner = site.isolate_web_on(site.cluster.owner())
        for change in range(changes):
            owner.qctl(f"config set apps/last={change}")
        site.lose_power(owner)


@witness.row()
def lossy_link(site: Site) -> None:
    """The group fails over while 5 % of the witness's packets are lost."""
    take_over(site, changes=0, loss=0.05)


@witness.row(alone=True)
def distant_with_a_full_database(site: Site) -> None:
    """The group fails over with 3 MB of configuration and a witness behind 50 ms and 10 Mbit/s."""
    for key in range(50):
        site.cluster.qctl(f"config set apps/full/{key}={'x' * 60000}")
    # Changes do not wait for a distant witness, so it lacks the last ones.
    take_over(site, changes=3, round_trip_s=0.05, megabits=10)
