"""An operator's first quarter: `history` must agree with a client, and each alert comes once."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from matrix.checks import expect, say, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.machine import Document
from matrix.manual import manual
from matrix.polling import describe, is_true
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.outages.clients import WebClient
from rows.services import hosts
from rows.services.hosts import main_process, unit, until_prints

# Without the filter, a URL gets the urgent events.
ALERT = manual("operate/events.md", "qctl alert set chat").partition(" events=")[0]
SHOP = manual("operate/health-checks.md", "qctl group create shop")
# A timer that starts after the shop would add its own start to each outage in the history.
TIMER = manual("resources/types.md", "qctl resource add shop.report").partition(" --needs")[0]
HISTORY = manual("operate/history.md", "qctl history shop")
CHAT, REPORTS, SICK = ("10.0.0.100", 8000), WORK / "reports", "/dev/shm/shop.sick"


class Chat(BaseHTTPRequestHandler):
    """An incoming webhook, which records the kind of each alert."""

    alerts: list[str] = []

    def do_POST(self) -> None:
        alert = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        say(f"{alert['kind']}: {alert['text']}")
        self.alerts.append(alert["kind"])
        self.send_response_only(200)
        self.end_headers()


def until_alerts(*kinds: str) -> None:
    until(f"the alerts {kinds}", lambda: set(kinds) <= set(Chat.alerts), 90)


def expect_alerts(*kinds: str) -> None:
    """Every alert since the previous call counts, so one that comes late fails the next call."""
    until_alerts(*kinds)
    sent = [Chat.alerts.pop() for _ in Chat.alerts[:]]
    expect(sorted(sent) == sorted(kinds), f"expected the alerts {kinds}, but received {sent}")


def entries(node: Systemd) -> list[Document]:
    found = node.json("history shop")["groups"][0]["entries"]
    return sorted((one for one in found if not one["ongoing"]), key=lambda one: one["start"])


class Quarter:
    def __init__(self, cluster: Cluster[Systemd]) -> None:
        assert cluster.witness
        self.cluster, (self.a, self.b), self.witness = cluster, cluster.nodes, cluster.witness
        self.client = WebClient("10.0.0.50", 8080)

    def begin(self, node: Systemd) -> None:
        """Moves the shop to this node. From then on, outages count."""
        self.cluster.until_healthy()
        if self.cluster.node_of("shop") is not node:
            node.qctl(f"group move shop {node.name}")
        # A group that fails within five seconds of a move goes back, and a node that has only just
        # joined states an upper bound instead of a length.
        time.sleep(6)
        self.until_served()
        self.known, self.began = len(entries(self.a)), time.time()

    def until_served(self) -> None:
        since = time.time()
        until("an answer of the shop", lambda: self.client.answer(since), 60)

    def new_entries(self) -> list[Document]:
        self.until_served()
        return until("an entry in the history", lambda: entries(self.a)[self.known :], 60)

    def compare_with_client(self) -> None:
        new, seen = self.new_entries(), self.client.downtime(self.began)
        say(f"history: {describe(new)}; client: {seen}")
        # Only a move may be a mere bound, since a service that stops slowly may still serve.
        total = {"length_ms": sum(entry["length_ms"] for entry in new)}
        total["bound"] = new[0].get("bound") if new[0]["planned"] else None
        expect(is_true([total], seen), "history and the client disagree")

    def end(self, *alerts: str) -> None:
        self.cluster.until_healthy()
        expect_alerts(*alerts)
        self.a.sh(HISTORY)
        expect(entries(self.a) == entries(self.b), "a and b have different histories")


def prepare(machine: Systemd) -> None:
    hosts.add_units(machine)
    machine.after_boot = f"""
        printf '%s\\n' '127.0.0.1 localhost a b pi' '10.0.0.50 shop.example.com' >/etc/hosts
        umask 077; echo http://{CHAT[0]}:{CHAT[1]}/ >/etc/qctl/chat.url
    """


@setup(packages=["curl"])
def quarter() -> Quarter:
    threading.Thread(target=HTTPServer(CHAT, Chat).serve_forever, daemon=True).start()
    shop = f"ExecStart={hosts.web_server('shop')}"
    unit("shop.service", shop, "Environment=QCTL_NODE=%H PORT=8080", f"ExecStopPost=rm -f {SICK}")
    unit("report.service", "Type=oneshot", f"ExecStart=sh -c 'hostname >>{REPORTS}'")
    unit("report.timer", "OnCalendar=*:*:0/3", "AccuracySec=100ms")
    cluster = build(Systemd, "witness", prepare=prepare)
    cluster.form()
    a = cluster.nodes[0]
    a.sh(f"{ALERT}; {SHOP}; {TIMER}")
    # Until a changed check has passed once, its failures count only after `start_s`.
    settings = "check_interval_s=1 check_timeout_s=1 check_failures=2 restarts_max=3"
    a.sh(f"qctl group stop shop; qctl resource set shop.service {settings}; qctl group start shop")
    return Quarter(cluster)


@quarter.row()
def renamed_job(scene: Quarter) -> None:
    """A renamed group keeps its history, and planned changes are no alert."""
    a = scene.a
    a.sh("qctl group create job --prefer a -- sleep infinity; qctl group restart job")
    a.until_says("history job", " down ", 30)
    a.sh("qctl group stop job; qctl group rename job batch")
    a.says("history batch", " down ")
    a.sh("qctl resource add batch.address address address=10.0.0.51; qctl group start batch")
    a.qctl("group delete batch --yes")
    scene.end()


@quarter.row(fault=["error", "hang"])
def sick_application(scene: Quarter, fault: str) -> None:
    """A shop that errs or hangs is restarted, with one alert and an entry in the history."""
    scene.begin(a := scene.a)
    process = main_process(a, "shop")
    a.sh(f"touch {SICK}" if fault == "error" else f"kill -STOP {process}")
    until("a restart", lambda: main_process(a, "shop") not in (0, process), 60)
    scene.new_entries()
    a.says("why shop", "500" if fault == "error" else "no response")
    scene.end("resource-failed")


@quarter.row()
def slow_start(scene: Quarter) -> None:
    """A move lasts until the shop is ready, counts as long in the history, and is no alert."""
    scene.begin(scene.a)
    scene.b.sh(f"touch {SICK}")
    scene.b.spawn(f"until systemctl -q is-active shop; do sleep 0.1; done; sleep 4; rm {SICK}")
    scene.a.qctl("group move shop b")
    expect(scene.client.ask() == "b", "the move ended before the shop was ready")
    scene.compare_with_client()
    scene.end()


@quarter.row()
def planned_reboot(scene: Quarter) -> None:
    """A paused node degrades the cluster, but its reboot is no alert and starts no timer there."""
    scene.begin(b := scene.b)
    REPORTS.write_text("")
    b.qctl("node pause a")
    for pattern in "degraded", "qctl node resume a":
        b.says("status", pattern)
    scene.a.sh("systemctl poweroff --no-block")
    until("a to be off", scene.a.has_halted)
    scene.a.power_off()
    scene.cluster.power_on(scene.a)
    until_prints(b, "qctl node resume a", "")
    scene.end()
    reports = until("a report", lambda: set(REPORTS.read_text().split()), 30)
    expect(reports == {"b"}, "the timer ran without its group")


@quarter.row()
def power_loss(scene: Quarter) -> None:
    """The history has the outage that the client saw, and the loss and the return are alerts."""
    scene.begin(scene.b)
    scene.b.power_off()
    scene.compare_with_client()
    expect_alerts("cluster-at-risk", "node-lost")
    scene.cluster.power_on(scene.b)
    scene.end("cluster-safe")


@quarter.row()
def lost_quorum(scene: Quarter) -> None:
    """Without the witness and the other node the shop freezes, as history and the alerts say."""
    scene.begin(scene.a)
    scene.witness.power_off()
    expect_alerts("cluster-at-risk")
    scene.b.power_off()
    until_alerts("quorum-lost")
    scene.a.says("status --nagios", "CRITICAL")
    scene.cluster.power_on(scene.witness)
    scene.compare_with_client()
    # If b returned before the new owner had recorded its loss, it would count as restarted.
    until_alerts("node-lost")
    scene.cluster.power_on(scene.b)
    scene.end("cluster-safe", "node-lost", "quorum-lost", "quorum-restored")
