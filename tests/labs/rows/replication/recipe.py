"""The recipe for a database without a SAN, on hosts with systemd and Debian's PostgreSQL."""

import subprocess
from itertools import count

from matrix.checks import guarantee, until
from matrix.cluster import Cluster, build
from matrix.manual import manual
from matrix.rows import setup
from matrix.systemd import Systemd

PAGE = "start/without-a-san.md"
FORM = [
    manual(PAGE, beginning)
    for beginning in ("qctl cluster create", "qctl cluster invite |", "qctl cluster invite --wit")
]
LIST = manual(PAGE, "qctl witness list")
PREPARE = manual(PAGE, "systemctl disable"), manual(PAGE, "echo 'host all")
EMPTY, CREATE = manual(PAGE, "ssh b rm"), manual(PAGE, "qctl group create db --postgresql")
ADD_USER = manual(PAGE, "su postgres")
MOVE = manual(PAGE, "Move the group with `qctl group move db b`").split("`")[1]
NUMBERS = count(1)


def psql(sql: str) -> str:
    server = "postgresql://shop:example@10.0.0.52/shop?connect_timeout=2"
    command = ["timeout", "20", "psql", "-XAt", "--command", sql, server]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()


def check_rows() -> None:
    number = next(NUMBERS)
    until("a row", lambda: psql(f"INSERT INTO rows VALUES ({number}) ON CONFLICT DO NOTHING"), 60)
    guarantee(psql("SELECT count(*) FROM rows") == str(number), "a committed row is lost")


def until_current(cluster: Cluster[Systemd]) -> None:
    cluster.until_healthy()
    cluster.nodes[0].until_says("status", r"(?s)db on a  current.*db on b  current")


def keep_database(host: Systemd) -> None:
    host.kept += ["/etc/postgresql", "/var/lib/postgresql"]


@setup(packages=["postgresql"])
def without_a_san() -> Cluster[Systemd]:
    cluster = build(Systemd, "witness", prepare=keep_database)
    for node in cluster.nodes:
        # As the package leaves it.
        node.sh("chown postgres: /etc/postgresql /var/lib/postgresql; pg_createcluster 15 main")
        node.sh("systemctl enable --now postgresql")
    return cluster


@without_a_san.row(alone=True)
def postgresql(cluster: Cluster[Systemd]) -> None:
    """The page's commands make a database that survives a move and the loss of each machine."""
    a, b, pi = cluster.members()

    def follow(line: str) -> None:
        here, _, remote = line.partition("ssh ")
        printed = a.sh(here.removesuffix("| ")) if here else ""
        if remote:
            name, command = remote.split(" ", 1)
            {"b": b, "pi": pi}[name].sh(command, printed)

    for line in *FORM, LIST:
        follow(line)
    for node in a, b:
        node.sh("\n".join(PREPARE))
    follow(EMPTY)
    follow(CREATE)
    cluster.node_of("db").sh(ADD_USER, "example\nexample\n")
    until_current(cluster)
    psql("CREATE TABLE rows (n int PRIMARY KEY)")
    check_rows()
    follow(MOVE)
    for machine in b, pi, a:
        until_current(cluster)
        check_rows()
        machine.power_off()
        check_rows()
        cluster.power_on(machine)
    until_current(cluster)
    check_rows()
