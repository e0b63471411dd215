"""Makes a row of each cell."""

from matrix.rows import Setup

from rows.outages.cell import Play
from rows.outages.faults import FAULTS
from rows.outages.limits import SABOTAGED, Cell, conclude
from rows.outages.machine import limiting_cgroups
from rows.outages.sites import Site, plain, powered, san

SITES = {site.name: site for site in (plain, powered, san)}
# The short rows are these, and each fault on the active node of `plain`.
SHORT = """plain.power.active.operator.three-disks powered.power.active-owner.three-disks
    powered.stun.active.witness powered.partition.active-owner.multipath
    san.power.active-owner.multipath san.stun.active.multipath""".split()


def add(site: Setup[Site], cell: Cell, claim: str, is_short: bool, *operator: str) -> None:
    def play(scene: Site, role: str, operator: str = "") -> None:
        conclude(cell, Play(cell, scene, bool(operator)).play())

    play.__name__, play.__doc__ = cell.fault, claim
    name = ".".join([*cell[:3], *operator, cell.quorum])
    variants = {"role": [cell.role], "quorum": [cell.quorum]}
    variants |= {"operator": [*operator]} if operator else {}
    # Emulated machines take minutes to set up, so their cells use them in turn.
    site.row(long=not is_short and name not in SHORT, alone=site is not san, **variants)(play)


def add_cells(site: Setup[Site]) -> None:
    for row, (name, fault) in enumerate(FAULTS.items()):
        lacks_cgroups = name == "memory" and not limiting_cgroups()
        if site is not san and (lacks_cgroups or fault.needs_data_disks):
            continue
        claim = f"Clients lose no write and wait no longer than documented: {fault.title}"
        for column, role in enumerate(fault.roles):
            for number, quorum in enumerate(fault.quorums):
                cell = Cell(site.name, name, role, quorum)
                # Where a fault is played with only one quorum, the quorums take turns.
                turn = (number - row - column) % len(fault.quorums)
                add(site, cell, f"{claim}.", site is plain and role == "active" and turn == 0)
                if turn == 1 % len(fault.quorums):
                    add(site, cell, f"{claim}, while an operator acts.", False, "operator")


for one in SITES.values():
    add_cells(one)
# They come last, because they ruin their cluster.
for ruined in SABOTAGED:
    add(SITES[ruined.site], ruined, "The verdicts fail if the lab breaks the promises.", True)
