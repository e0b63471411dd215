"""The applications in containers, each with its client. Their commands come from the manual."""

import os
import threading
import time
from abc import ABC, abstractmethod
from pathlib import Path
from subprocess import DEVNULL

from matrix import judge
from matrix.checks import run, until
from matrix.cluster import Cluster
from matrix.lab import WORK
from matrix.machine import Machine
from matrix.manual import manual
from matrix.polling import Client
from matrix.postgresql import NUMBERS_TABLE, Connection, DatabaseClient

from rows.outages.clients import WebClient
from rows.outages.machine import Container, Node

SERVER = Path(__file__).with_name("app.py")


def place_of(cluster: Cluster[Node], group: str) -> Node:
    """Returns the node of a group that need not be online."""
    name = until(f"a node for {group}", lambda: cluster.group(group).get("node"), 240, 1)
    return cluster.named(name)


def install(machine: Machine, program: str, text: str) -> None:
    machine.write(program, text)
    machine.sh(f"sync -f {program}")


class Application(ABC):
    # Its column in the manual's table.
    title: str
    # The group that has the address, and the name of the processes that serve.
    group: str
    process: str
    # What a node needs to run them.
    program: str
    # What the manual adds to the time of a fault for this application; "*" stands for every fault.
    extra_s: dict[str, float] = {}
    # For how long its client may still fail when the group is online, as the manual says.
    unseen_s: float = 0
    # The same, but only after an outage that `history` has.
    reconnect_s: float = 0
    # The faults that the lab does not inflict on it.
    spared_by: set[str] = set()
    # Its file system on a disk that moves with it.
    mount = ""
    client: Client

    @abstractmethod
    def create(self, node: Node) -> None:
        """Creates the groups, if possible on this node, and starts the client."""

    def check_data(self) -> dict[str, str | None]:
        return {}


class InContainers(Application):
    def __init__(self, cluster: Cluster[Container]) -> None:
        self.cluster = cluster

    def install_app(self) -> None:
        for node in self.cluster.nodes:
            install(node, self.program, SERVER.read_text())


class Shop(InContainers):
    """A checked service with an address."""

    title = "service"
    group = process = "shop"
    program = "/usr/local/bin/shop"
    CREATE = manual("start/web-service.md", "qctl group create shop")
    SET = manual("start/web-service.md", "qctl resource set shop.service")

    def create(self, node: Node) -> None:
        self.install_app()
        run("useradd", "--system", "shop")
        Path("/etc/shop.env").write_text("PORT=8080\n")
        Path("/srv/shop").mkdir()
        node.sh(self.CREATE)
        # A resource that is changed while it runs does not fail over in its first minute.
        node.sh(f"qctl group stop shop; {self.SET}; qctl group start shop")
        self.client = WebClient("10.0.0.50", 8080)


class Proxy(InContainers):
    """Instances behind an address. The machines have no systemd, so a command is the service."""

    title = "instances"
    group, process = "www", "proxy"
    program = "/usr/local/bin/proxy"
    CREATE = manual("operate/instances.md", "qctl group create proxy")
    CREATE_ADDRESS = manual("operate/instances.md", "qctl group create www")
    SET_ADDRESS = manual("operate/instances.md", "qctl group set www")

    def create(self, node: Node) -> None:
        self.install_app()
        Path("/etc/proxy.env").write_text("PORT=80\n")
        command = f"--check http://localhost/ --env-file /etc/proxy.env -- {self.program}"
        node.sh(self.CREATE.replace("--service haproxy", command))
        node.sh("qctl group stop proxy; qctl resource set proxy.service stop_s=20")
        node.sh("qctl group start proxy")
        node.sh(self.CREATE_ADDRESS)
        node.sh(self.SET_ADDRESS)
        self.client = WebClient("10.0.0.51", 80)


class Database(InContainers):
    """PostgreSQL with standbys. Further clients try to write to each node's own address."""

    title = "PostgreSQL"
    group, process = "db", "postgres"
    program = "/usr/lib/postgresql/15/bin/postgres"
    address = "10.0.0.52"
    # The interval and the timeout of its thorough check, and the default time to stop.
    extra_s = {"hung": 60 + 60 + 180 - 80}
    spared_by = {"erring"}
    ADMIT = manual("start/without-a-san.md", "echo 'host all").replace("scram-sha-256", "trust")
    CREATE = manual("start/without-a-san.md", "qctl group create db --postgresql")

    def create(self, node: Node) -> None:
        node.sh("pg_createcluster 15 main -- --no-sync --wal-segsize=1")
        node.sh(f"{self.ADMIT}; pg_conftool 15 main set ssl off")
        node.sh("pg_conftool 15 main set shared_buffers 8MB")
        [source] = (one.inside("/etc/postgresql/15") for one in self.cluster.nodes if one is node)
        for other in self.cluster.nodes:
            if other is not node:
                run("cp", "-a", source, other.inside("/etc/postgresql"))
        for each in self.cluster.nodes:
            each.sh(f"""
                echo "lab.node = '{each.name}'" >>/etc/postgresql/15/main/postgresql.conf
                mkdir -p /var/lib/postgresql/15; chown -R postgres: /var/lib/postgresql
                sync -f /var/lib/postgresql
            """)
        node.sh(self.CREATE)
        self.ask(NUMBERS_TABLE)
        self.acknowledged: set[int] = set()
        self.client = DatabaseClient(self.address, self.acknowledged)
        for each in self.cluster.nodes:
            DatabaseClient(each.address, self.acknowledged)

    def ask(self, sql: str) -> list[str]:
        return Connection(self.address, 60).ask(sql)

    def check_data(self) -> dict[str, str | None]:
        """The copies have one history, so the writes of a second primary show as lost."""
        acknowledged = set(self.acknowledged)
        stored = set(map(int, self.ask("SELECT n FROM numbers")))
        return {"writes": judge.no_lost_write(acknowledged, stored)}


class Mail(InContainers):
    """A service on unfenced storage, with a power device for each node."""

    title = "unfenced"
    group = process = "mail"
    program = "/usr/local/bin/mail"
    extra_s = {"*": 5}
    address = "10.0.0.53"
    journal = Path("/srv/nfs/mail/journal")
    SET = manual("operate/fencing.md", "qctl group set mail unfenced_storage")
    AGENT = f"""#!/bin/sh
        while IFS== read -r name value; do
            case $name in action) action=$value ;; plug) plug={WORK}/plug-$value ;; esac
        done
        case $action in
            metadata) echo '<resource-agent name="fence_lab"><parameters><parameter name="plug"/>
                </parameters><actions><action name="off"/><action name="on"/>
                <action name="status"/></actions></resource-agent>' ;;
            status) [ ! -e $plug.is-off ] || exit 2 ;;
            off) touch $plug.off; until [ -e $plug.is-off ]; do sleep 0.05; done ;;
        esac
    """

    @classmethod
    def mount_storage(cls) -> None:
        """The machines inherit the mount when they boot."""
        run("mkfs.ext4", "-q", f"{WORK}/mail", "32M", stdout=DEVNULL)
        run("mount", "--mkdir", "-o", "loop", f"{WORK}/mail", cls.journal.parent)
        cls.journal.touch()

    def create(self, node: Node) -> None:
        # An owner switches nobody off in the first five minutes after its boot.
        time.sleep(max(0, 300 - time.clock_gettime(time.CLOCK_BOOTTIME)))
        self.install_app()
        for each in self.cluster.nodes:
            install(each, "/usr/local/bin/fence_lab", self.AGENT)
        for each in self.cluster.nodes:
            node.sh(f"qctl node power add {each.name} fence_lab plug={each.name} --trust")
            threading.Thread(target=self.switch, args=[each], daemon=True).start()
        Path("/etc/mail.env").write_text(f"PORT=8025\nJOURNAL={self.journal}\n")
        node.sh(f"""
            qctl group create mail --address {self.address}/24 --check http://localhost:8025/ \
                --env-file /etc/mail.env -- {self.program}
            qctl group stop mail
            qctl resource set mail.service stop_s=20
            {self.SET}
            qctl group start mail
        """)
        self.web_client = self.client = WebClient(self.address, 8025)

    def switch(self, node: Container) -> None:
        """Acts as the node's outlet. It ignores "on": the node boots when its fault is repaired."""
        request, state = (Path(f"{WORK}/plug-{node.name}.{end}") for end in ("off", "is-off"))
        while True:
            if request.exists():
                node.power_off()
                state.touch()
                os.remove(request)
            elif node.is_on:
                state.unlink(missing_ok=True)
            time.sleep(0.05)

    def check_data(self) -> dict[str, str | None]:
        acknowledged = set(self.web_client.acknowledged)
        return judge.true_journal(acknowledged, self.journal.read_text())
