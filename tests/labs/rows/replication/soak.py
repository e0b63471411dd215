"""The administrator's rows and losses of power in a random order, on Red Hat's layout."""

import time
from collections.abc import Callable
from subprocess import Popen

from matrix.checks import guarantee, run, say
from matrix.lab import lab
from matrix.rows import ROWS
from rows.replication import faults, repairs, restores, serving, settings, stalls, unrecorded
from rows.replication.database import ADDRESS, ARCHIVE, Database, adopted

soak = adopted("pg-soak", layout="redhat")
SETUPS = restores.restores, serving.serving, unrecorded.unrecorded
# These rows need the archive's defaults, or a configuration outside the data.
UNFIT = "pgbackrest", "foreign-timeline", "second-database"
ACTIONS: list[Callable[..., object]] = [
    *(row.play for row in ROWS if row.setup in SETUPS and not row.name.endswith(UNFIT)),
    *(repairs.restarted_by_hand, repairs.emptied_standby, settings.limits, settings.typo),
    *(stalls.crash, stalls.full_primary, stalls.full_standby),
]
LOSSES = faults.lost_standby, faults.lost_primary, faults.power_cut, faults.move, faults.cut_off


def cut_short(db: Database) -> None:
    """A node loses its power during a move or a restart."""
    node = lab.random.choice(db.nodes)
    node.spawn(f"exec qctl group {lab.random.choice(['move', 'restart'])} db")
    time.sleep(lab.random.uniform(0, 1.5))
    db.lose(node)
    db.bring()


@soak.row(long=True)
def at_random(db: Database) -> None:
    """No order of repairs and faults loses a commit, or a part of a transaction of pgbench."""
    db.well()
    server = f"-h {ADDRESS} -p {db.layout.port} -U postgres"
    run("sh", "-ec", f"pgbench {server} -i -q -I dtGp postgres")
    load = f"PGCONNECT_TIMEOUT=2 timeout 10 pgbench {server} -n -c 2 -R 20 -T 5 postgres"
    pgbench = Popen(["sh", "-c", f"while :; do {load}; sleep 0.3; done >/dev/null 2>&1"])
    lab.cleanup.callback(pgbench.kill)
    losses: list[Callable[..., object]] = [*LOSSES, *[cut_short] * 3]
    for _ in range(lab.rounds(10, 200)):
        db.group("start")
        for file in sorted(ARCHIVE.glob("?" * 24), key=lambda one: one.stat().st_mtime)[:-8]:
            file.unlink()
        play = lab.random.choice(ACTIONS if lab.random.random() < 2 / 3 else losses)
        say(getattr(play, "func", play).__name__)
        play(db)
        db.well()
    sums = db.ask(
        "SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(bbalance) "
        "FROM pgbench_branches UNION SELECT sum(delta) FROM pgbench_history"
    )
    guarantee("\n" not in sums, f"pgbench has not run, or its balances differ: {sums!r}")
