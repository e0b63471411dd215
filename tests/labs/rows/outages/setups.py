"""The setups that run in containers, each with its client. Their commands come from the manual."""

import os
import re
import shutil
import threading
import time
from abc import ABC, abstractmethod
from pathlib import Path
from subprocess import DEVNULL

import judge
from cell_cluster import ContainerCluster
from clients import WebClient
from matrix.postgresql import Connection, DatabaseClient
from lab import WORK, expect, run
from machine import Machine
from node import Node
from polling import Client

HERE = Path(__file__).resolve().parent
MANUAL = HERE.parents[2] / "docs"


def manual(page: str, beginning: str) -> str:
    """Returns the last command of a page that begins with these words, without its comment."""
    lines = re.sub(r"\s*\\\n\s*", " ", (MANUAL / page).read_text()).splitlines()
    commands = [line.split("  #")[0].strip() for line in lines if line.startswith(beginning)]
    expect(commands, f"docs/{page} has no command that begins with: {beginning}")
    return commands[-1]


class Setup(ABC):
    # Its column in the manual's table.
    title: str
    # The group that has the address, and the name of the processes that serve.
    group: str
    process: str
    # What a node needs to run them.
    program: str
    # What the manual adds to the time of a fault for this setup; "*" stands for every fault.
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


class ContainerSetup(Setup):
    def __init__(self, cluster: ContainerCluster) -> None:
        self.cluster = cluster

    def install_app(self) -> None:
        for node in self.cluster.nodes:
            shutil.copy(HERE / "app.py", node.inside(self.program))
            node.sh(f"chmod 755 {self.program}; sync -f {self.program}")


class Shop(ContainerSetup):
    """A checked service with an address."""

    title = "service"
    group = process = "shop"
    program = "/usr/local/bin/shop"

    def create(self, node: Node) -> None:
        page = "start/web-service.md"
        self.install_app()
        run("useradd", "--system", "shop")
        Path("/etc/shop.env").write_text("PORT=8080\n")
        Path("/srv/shop").mkdir()
        node.sh(manual(page, "qctl group create shop"))
        # A resource that is changed while it runs does not fail over in its first minute.
        settings = manual(page, "qctl resource set shop.service")
        node.sh(f"qctl group stop shop; {settings}; qctl group start shop")
        self.client = WebClient("10.0.0.50", 8080)


class Proxy(ContainerSetup):
    """Instances behind an address. The machines have no systemd, so a command is the service."""

    title = "instances"
    group, process = "www", "proxy"
    program = "/usr/local/bin/proxy"

    def create(self, node: Node) -> None:
        page = "operate/instances.md"
        self.install_app()
        Path("/etc/proxy.env").write_text("PORT=80\n")
        command = f"--check http://localhost/ --env-file /etc/proxy.env -- {self.program}"
        node.sh(manual(page, "qctl group create proxy").replace("--service haproxy", command))
        node.sh("qctl group stop proxy; qctl resource set proxy.service stop_s=20")
        node.sh("qctl group start proxy")
        node.sh(manual(page, "qctl group create www"))
        node.sh(manual(page, "qctl group set www"))
        self.client = WebClient("10.0.0.51", 80)


class Database(ContainerSetup):
    """PostgreSQL with standbys. Further clients try to write to each node's own address."""

    title = "PostgreSQL"
    group, process = "db", "postgres"
    program = "/usr/lib/postgresql/15/bin/postgres"
    address = "10.0.0.52"
    # The interval and the timeout of its thorough check, and the default time to stop.
    extra_s = {"hung": 60 + 60 + 180 - 80}
    spared_by = {"erring"}

    def create(self, node: Node) -> None:
        page = "start/without-a-san.md"
        node.sh("pg_createcluster 15 main -- --no-sync --wal-segsize=1")
        admit = manual(page, "echo 'host all").replace("scram-sha-256", "trust")
        node.sh(f"{admit}; pg_conftool 15 main set ssl off")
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
        node.sh(manual(page, "qctl group create db --postgresql"))
        self.ask("CREATE TABLE numbers (n bigint, filler text)")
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


class Mail(ContainerSetup):
    """A service on unfenced storage, with a power device for each node."""

    title = "unfenced"
    group = process = "mail"
    program = "/usr/local/bin/mail"
    extra_s = {"*": 5}
    address = "10.0.0.53"
    journal = Path("/srv/nfs/mail/journal")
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

    def __init__(self, cluster: ContainerCluster) -> None:
        """Mounts the storage, which the machines inherit when they boot."""
        super().__init__(cluster)
        run("mkfs.ext4", "-q", f"{WORK}/mail", "32M", stdout=DEVNULL)
        run("mount", "--mkdir", "-o", "loop", f"{WORK}/mail", self.journal.parent)
        self.journal.touch()

    def create(self, node: Node) -> None:
        # An owner switches nobody off in the first five minutes after its boot.
        time.sleep(max(0, 300 - time.clock_gettime(time.CLOCK_BOOTTIME)))
        self.install_app()
        for each in self.cluster.nodes:
            each.inside("/usr/local/bin/fence_lab").write_text(self.AGENT)
            each.sh("chmod 755 /usr/local/bin/fence_lab; sync -f /usr/local/bin")
        for each in self.cluster.nodes:
            node.sh(f"qctl node power add {each.name} fence_lab plug={each.name} --trust")
            threading.Thread(target=self.switch, args=[each], daemon=True).start()
        Path("/etc/mail.env").write_text(f"PORT=8025\nJOURNAL={self.journal}\n")
        node.sh(f"""
            qctl group create mail --address {self.address}/24 --check http://localhost:8025/ \
                --env-file /etc/mail.env -- {self.program}
            qctl group stop mail
            qctl resource set mail.service stop_s=20
            {manual("operate/fencing.md", "qctl group set mail unfenced_storage")}
            qctl group start mail
        """)
        self.web_client = self.client = WebClient(self.address, 8025)

    def switch(self, node: Machine) -> None:
        """Acts as the node's outlet. It ignores "on": the node boots when its fault is repaired."""
        request, state = (Path(f"{WORK}/plug-{node.name}.{end}") for end in ("off", "is-off"))
        while True:
            if request.exists():
                node.power_off()
                state.touch()
                os.remove(request)
            elif node.init:
                state.unlink(missing_ok=True)
            time.sleep(0.05)

    def check_data(self) -> dict[str, str | None]:
        acknowledged = set(self.web_client.acknowledged)
        return judge.true_journal(acknowledged, self.journal.read_text())
