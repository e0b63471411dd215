"""Redis under its OCF agent, which replicates asynchronously."""

import shutil
import subprocess

from matrix.checks import expect, find, until
from matrix.cluster import Cluster, build
from matrix.rows import setup
from rows.replication.database import ADDRESS
from rows.replication.host import LAYOUTS, Host

AGENT = "--ocf heartbeat:redis standbys=yes bin=/mnt/redis-server config=/mnt/redis.conf"
CREATE = f"group create db --address {ADDRESS}/24 {{}} {AGENT} rundir=/mnt/run user=root"


def ask(line: str) -> str:
    command = ["timeout", "5", "redis-cli", "-h", ADDRESS, *line.split()]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()


def until_answers(line: str, answer: str) -> None:
    until(line, lambda: find(f"^{answer}$", ask(line)))


def until_has(node: Host, value: str) -> None:
    """An agent's standby counts as current before it has the data."""
    until(f"{value} on {node.name}", lambda: node.sh("redis-cli get key").strip() == value)


@setup(packages=["postgresql", "redis-tools", "resource-agents"])
def redis() -> Cluster[Host]:
    cluster = build(Host, "witness", prepare=lambda host: host.equip(LAYOUTS["redhat"]))
    cluster.form()
    for node in cluster.nodes:
        settings = "dir /mnt\nprotected-mode no\nsave 3600 1\nrepl-diskless-sync-delay 0\n"
        node.write("/mnt/redis.conf", settings)
        # A server that has run without clients leaves a snapshot without keys.
        node.sh("""
            ln -s /usr/bin/redis-check-rdb /mnt/redis-server; /mnt/redis-server /mnt/redis.conf &
            until redis-cli ping; do sleep 0.1; done; redis-cli shutdown save; wait
        """)
    return cluster


@redis.row(alone=True)
def failovers(cluster: Cluster[Host]) -> None:
    """A standby is promoted with its data, and a new group on two copies waits for a choice."""
    a = cluster.nodes[0]
    a.refuses(CREATE.format(""), "add --accept-async-loss")
    a.qctl(create := CREATE.format("--accept-async-loss"))
    for value in "one", "two":
        cluster.until_healthy()
        standby = cluster.other(primary := cluster.node_of("db"))
        until_answers(f"set key {value}", "OK")
        until_has(standby, value)
        primary.power_off()
        until_answers("role", "master")
        expect(ask("get key") == value, "the promoted standby lacks a value")
        cluster.power_on(primary)
    cluster.until_healthy()
    until_has(primary, "two")
    a.qctl("group delete db --yes")
    for node in cluster.nodes:
        node.until_forgotten("db")
        # As after a rebuild of the cluster, only the files of Redis show that there is data.
        shutil.rmtree(node.files / "state/joined", ignore_errors=True)
    a.sh("mv /mnt/redis.conf /mnt/included.conf")
    a.write("/mnt/redis.conf", "dir /dev/shm\ninclude /mnt/included.*\n")
    a.says(create, "--from NODE --yes")
    a.qctl(f"group start db --from {standby.name} --yes")
    until_answers("get key", "two")
