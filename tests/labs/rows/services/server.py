"""A virtual server: an address, a file system and a unit that move together.

The machines have only qctl.service, as after an installation by hand. They share one kernel, so a
node can mount the file system only after its predecessor's mount has gone.
"""

import time

from matrix import judge
from matrix.checks import ROOT, expect, find, guarantee, say, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.network import ip
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.outages.clients import WebClient
from rows.services import hosts
from rows.services.hosts import prints, signal_service, unit

WEB, BEAT = "10.0.0.50", "10.0.0.60"
BEATS = WORK / "beats"


class Server:
    """The group `web` has the file system, and `beat` shows all the time where it runs."""

    def __init__(self, cluster: Cluster[Systemd]) -> None:
        self.cluster = cluster
        self.clients = {"web": WebClient(WEB, 80), "beat": WebClient(BEAT, 81)}

    def serving(self, group: str, other_than: Systemd | None = None, seconds: int = 20) -> Systemd:
        """Waits for a new answer to the group's client, and returns the node that gave it."""
        client, since = self.clients[group], time.time()
        name = other_than.name if other_than else ""
        answer = until(f"an answer of {group}", lambda: client.answer(since, name), seconds, 0.02)
        return self.cluster.named(answer.node)

    def begin(self, group: str) -> Systemd:
        """Repairs what the previous row has left, and returns a node that has only this group."""
        self.cluster.heal()
        node = self.serving(group)
        if self.serving("web") is self.serving("beat"):
            self.move_web(self.cluster.other(node))
        return self.serving(group)

    def move_web(self, node: Systemd) -> None:
        self.cluster.qctl(f"group move web {node.name}")
        expect(self.serving("web") is node, f"{node.name} does not answer after the move")

    def check_web(self, *last_steps: str) -> None:
        """Checks the end of the book of starts and stops, and that no answer's line is lost."""
        node, acknowledged = self.serving("web"), set(self.clients["web"].acknowledged)
        book = node.sh("cat /srv/web/book").splitlines()
        expect(tuple(book[-len(last_steps) :]) == last_steps, f"out of order: {book}")
        verdicts = judge.true_journal(acknowledged, node.sh("cat /srv/web/journal"))
        guarantee(not any(verdicts.values()), str(verdicts))


def beats_of(node: Systemd) -> int:
    return BEATS.read_text().count(f" {node.name}/")


def has_address(node: Systemd, address: str) -> bool:
    return f" {address}/" in node.sh("ip -oneline address show")


def until_beat_has_ended(node: Systemd) -> None:
    until("the old beat to end", lambda: not node.succeeds("systemctl is-active beat"), 60)


def write_units() -> None:
    program = hosts.web_server("app")
    note = hosts.script(
        "note",
        f"mountpoint -q /srv/web && ip -oneline address show | grep -q ' {WEB}/' || exit",
        'echo "$1 $(hostname)" >>/srv/web/book && sync /srv/web/book',
    )
    unit(
        "web@.service",
        "Type=exec",
        "Environment=QCTL_NODE=%H PORT=%i JOURNAL=/srv/web/journal",
        f"ExecStartPre={note} start",
        f"ExecStart={program}",
        f"ExecStop={note} stop",
    )
    # It outlives SIGTERM, so it would write again if a stop thawed it.
    unit(
        "beat.service",
        f"Environment=QCTL_NODE=%H PORT=81 JOURNAL={BEATS} TICK_S=0.005",
        f"ExecStart=sh -c 'trap \"\" TERM; exec {program}'",
        "TimeoutStopSec=20s",
    )


@setup(packages=["e2fsprogs"])
def server() -> Server:
    write_units()
    add_disk = hosts.shared_disk("files")

    def prepare(node: Systemd) -> None:
        node.units, node.after_boot = [ROOT / "cli/dist/qctl.service"], add_disk
        hosts.add_units(node)

    cluster = build(Systemd, "disk", "abc", ("lan", "back"), prepare)
    # The second network is only for a group's address.
    cluster.networks = ("lan",)
    cluster.form()
    disk = "--disk /dev/disk/by-id/files:/srv/web --format ext4 --fence none"
    cluster.qctl(f"group create web --address {WEB}/24 {disk} --service web@80")
    cluster.qctl(f"group create beat --address {BEAT}/24 --service beat")
    for group in "web", "beat":
        cluster.qctl(f"group set {group} moves_max=60")
    return Server(cluster)


@server.row()
def missing_unit(scene: Server) -> None:
    """A unit that a node lacks is refused, and one that all have no longer starts at boot."""
    scene.cluster.heal()
    a, b, c = scene.cluster.nodes
    text = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    install = "cat >/etc/systemd/system/idle@.service; systemctl daemon-reload"
    for node in a, c:
        node.sh(f"{install}; systemctl enable idle@1", text)
    b.refuses(create := "group create idle --service idle@1", "b has no unit idle@1")
    prints(a, "systemctl is-enabled idle@1", "^enabled")
    b.sh(install, text)
    find("no longer starts at boot on a, c", b.qctl(create))
    for node in a, b, c:
        prints(node, "systemctl is-enabled idle@1", "^disabled", 1)
    b.qctl("group delete idle --yes")


@server.row()
def move(scene: Server) -> None:
    """The unit stops and starts with its file system and address, and the client follows."""
    old = scene.begin("web")
    scene.move_web(new := scene.cluster.other(old, scene.serving("beat")))
    scene.check_web(f"start {old.name}", f"stop {old.name}", f"start {new.name}")


@server.row()
def dead_interface(scene: Server) -> None:
    """Only the group whose address is on a failed interface leaves the node."""
    cluster, node = scene.cluster, scene.begin("web")
    cluster.qctl(f"group create front --address 10.3.0.50/24 --prefer {node.name}")
    expect(cluster.node_of("front") is node, "front is not on its preferred node")
    node.sh("ip link set back down")
    until("front to move", lambda: cluster.node_of("front") is not node, 60)
    expect(scene.serving("web") is node, "web has moved too")
    node.sh("ip link set back up")
    cluster.qctl("group delete front --yes")


@server.row()
def shutdown(scene: Server) -> None:
    """A shutdown stops the group in order and hands it over, and nothing holds it up."""
    old = scene.begin("web")
    old.sh("systemctl poweroff --no-block")
    new = scene.serving("web", old)
    until(f"{old.name} to be off", old.has_halted, 30)
    old.power_off()
    scene.check_web(f"start {old.name}", f"stop {old.name}", f"start {new.name}")


@server.row()
def hang(scene: Server) -> None:
    """The successor wins the address, although the kernel of the hung node still answers for it."""
    old = scene.begin("beat")
    with old.frozen():
        new = scene.serving("beat", old, 60)
        find("taken over from", new.qctl("resource show beat.address"))
        ip("neighbour flush dev lan")
        expect(scene.serving("beat") is new, "a client that asks anew gets another node")
    scene.cluster.until_healthy()
    until("the old address to go", lambda: not has_address(old, BEAT), 10)
    until_beat_has_ended(old)
    objection = f"{old.name} cannot run the group"
    until("the cleanup", lambda: objection not in old.qctl("why beat") + new.qctl("why beat"), 20)


@server.row()
def taken_address(scene: Server) -> None:
    """A frozen unit never runs again if another machine has taken its address meanwhile."""
    cluster, node = scene.cluster, scene.begin("beat")

    def steady_beats() -> int:
        before = beats_of(node)
        time.sleep(0.3)
        return before if beats_of(node) == before else 0

    cluster.qctl(f"group set beat only={node.name}")
    signal_service(node, "STOP")
    until("the address to go", lambda: not has_address(node, BEAT), 60)
    beats = until("the unit to freeze", steady_beats, 10)
    ip(f"address add {BEAT}/24 dev lan")
    signal_service(node, "CONT")
    until_beat_has_ended(node)
    guarantee(beats_of(node) == beats, "old code ran without its address")
    ip(f"address delete {BEAT}/24 dev lan")
    cluster.other(node).qctl("group start beat")
    expect(scene.serving("beat") is node, "beat has left its only node")
    cluster.qctl("group set beat only=")


@server.row()
def shutdown_while_cut_off(scene: Server) -> None:
    """A shutdown neither thaws a frozen unit nor waits for it or for a frozen command."""
    cluster, old = scene.cluster, scene.begin("beat")
    cluster.qctl(f"group create command --only {old.name} -- sleep infinity")
    with old.unplugged():
        scene.serving("beat", old, 60)
        beats = beats_of(old)
        old.sh("systemctl poweroff --no-block")
        # A wait for a frozen process would take 90 s.
        until(f"{old.name} to be off", old.has_halted, 60)
        old.power_off()
    guarantee(beats_of(old) == beats, "old code ran after its lease")
    cluster.qctl("group delete command --yes")


@server.row()
def power_loss(scene: Server) -> None:
    """After a loss of power, the successor's file system has every answer that the client got."""
    old, began = scene.begin("web"), time.time()
    old.power_off()
    new = scene.serving("web", old, 60)
    scene.check_web(f"start {old.name}", f"start {new.name}")
    say(f"the client had no answer for {scene.clients['web'].downtime(began).seconds:.1f} s")
