"""The disks of a set of three fail, stall and are replaced."""

import re
import time

from matrix.checks import stays, until
from rows.clusters.site import Site, disk_set, keeps_process


@disk_set.row()
def each_disk_lost(site: Site) -> None:
    """No change fails and the group notices nothing while each disk in turn loses its power."""
    with site.under_load():
        for disk in site.cluster.disks:
            disk.array.power_off()
            site.nodes[0].until_says("status", re.escape(f"{disk} does not respond"), 30)
            disk.array.boot()
            disk.serve()
            site.cluster.until_healthy()
    site.settle()


@disk_set.row()
def disk_stalls(site: Site) -> None:
    """No change fails and the group notices nothing while a disk stalls for 20 s."""
    with site.under_load():
        with site.cluster.disks[1].array.frozen():
            time.sleep(20)
        site.settle()


@disk_set.row()
def all_replaced_while_a_node_is_off(site: Site) -> None:
    """A node that reaches only the replaced disks owns nothing, and later finds the new ones."""
    a, b, c = site.nodes
    site.cluster.move(site.web, a)
    site.cluster.move(site.other, b)
    c.power_off()
    until("a change without c", lambda: a.succeeds("qctl config set apps/owned=1"), 30)
    old_disks = site.cluster.disks
    site.cluster.disks = [site.new_disk() for _ in old_disks]
    for old, new in zip(old_disks, site.cluster.disks, strict=True):
        a.qctl(f"cluster disk replace {old} {new} --accept-old-writes")
    c.boot()
    with keeps_process(site.web):
        with c.unheard_by(a, b, *(disk.array for disk in site.cluster.disks)):
            c.start_service()
            until("the service of c", c.status)
            stays("c leaves the old disks alone", lambda: c.status().get("owner") != c.name, 8)
        site.settle()
