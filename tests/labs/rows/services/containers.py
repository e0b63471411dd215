"""The manual's recipes for podman: a web service with a timer, and a stack of two containers."""

import shutil

from matrix.checks import expect, guarantee, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.polling import Client
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.services import hosts
from rows.services.hosts import REFUSED, block, prints, signal_service, until_inactive, until_prints

RECIPE = "start/web-service.md"
SHOP = block(RECIPE, "podman run")
UNITS = {one: block(RECIPE, f"system/{one}") for one in ("report.service", "report.timer")}
STACK = block("start/containers.md", "[groups.stack.resources.api]")
IMAGE, REPORTS = WORK / "image", WORK / "reports"
# Each serves its node's name, which `web` fetches from `api`.
PROGRAMS = {
    "shop": [
        "trap 'printf reloaded >/health' HUP",
        'printf "$NODE" >/health; busybox httpd -p 8080 -h /',
        "while :; do busybox sleep 0.2; done",
    ],
    "api": ['printf "$1" >/health', "busybox httpd -f -p 127.0.0.1:8081 -h / & wait"],
    "web": [
        "busybox wget -Y off -qO /health http://api:8081/health || exit",
        "busybox httpd -f -p 8080 -h / & wait",
    ],
}
# The machine is itself a container on overlayfs, and cannot raise its limits.
STORAGE = '[storage]\ndriver="vfs"\nrunroot="/run/containers"\ngraphroot="/var/lib/images"\n'
LIMITS = '[containers]\ndefault_ulimits=["nofile=1024:1024","nproc=1024:1024"]\n'


@setup(packages=["podman", "crun", "busybox-static", "curl"])
def podman() -> Cluster[Systemd]:
    (IMAGE / "bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", IMAGE / "bin")
    (IMAGE / "bin/sh").symlink_to("busybox")
    (IMAGE / "index.html").symlink_to("health")
    for name, lines in PROGRAMS.items():
        hosts.script(f"image/{name}", "trap exit TERM", *lines)
    for name, text in UNITS.items():
        (WORK / name).write_text(text.replace("03:00", "*:*:*\nAccuracySec=10ms\nPersistent=yes"))
    cluster = build(Systemd, "disk", "ab", prepare=hosts.add_units)
    for node in cluster.nodes:
        node.write("/etc/containers/storage.conf", STORAGE)
        node.write("/etc/containers/containers.conf", LIMITS)
        for name in PROGRAMS:
            command = f"""--change 'CMD ["/{name}", "{node.name}"]'"""
            node.sh(f"tar -C {IMAGE} -c . | podman import {command} - localhost/{name}")
    cluster.form()
    return cluster


def until_answers(client: Client, page: str, seconds: int = 90) -> None:
    until(f"the page {page}", lambda: client.ask() == page, seconds)


def fetch(port: int) -> str:
    return f"curl -sS -m 1 --noproxy '*' http://127.0.0.1:{port}/health"


def reports_of(node: Systemd) -> int:
    return REPORTS.read_text().split().count(node.name)


def check_reports_only_on(node: Systemd, other: Systemd) -> None:
    before, enough = reports_of(other), reports_of(node) + 3
    until(f"reports on {node.name}", lambda: reports_of(node) >= enough, 90)
    guarantee(reports_of(other) == before, "the report ran without its group")


@podman.row()
def web_service(cluster: Cluster[Systemd]) -> None:
    """The container and its timer run only with their group, and freeze without a lease."""
    (a, b), client = cluster.nodes, Client("10.0.0.50", 8080, 1)
    REPORTS.touch()
    for node in a, b:
        node.write("/usr/local/bin/report", f"#!/bin/sh\necho {node.name} >>{REPORTS}\n")
        node.sh(f"echo NODE={node.name} >/etc/shop.env; systemctl enable --now report.timer")
    prints(a, SHOP, "report.timer no longer starts at boot")
    prints(a, "qctl group move shop a", "online on a")
    until_answers(client, "a", 30)
    until_inactive(b, "report.timer")
    prints(b, "systemctl is-enabled report.timer", "disabled", 1)
    prints(a, "qctl group create two --service report", "would both use", REFUSED)
    check_reports_only_on(a, b)
    prints(b, "qctl group reload shop", "was sent its reload signal")
    until_answers(client, "reloaded", 30)

    signal_service(a, "STOP")
    until_answers(client, "b")
    prints(a, fetch(8080), "timed out", 28)
    check_reports_only_on(b, a)
    signal_service(a, "CONT")
    # The node rejoins first, and only then clears what is left of the group.
    until_prints(a, fetch(8080), "connect", 7)
    until_inactive(a, "report.timer")
    cluster.until_healthy()
    prints(b, "qctl group move shop a", "online on a")
    until_answers(client, "a", 30)
    check_reports_only_on(a, b)

    prints(a, "qctl group delete shop --yes", "report.timer is left stopped and disabled")
    prints(a, "systemctl is-active report.timer", "inactive", 3)
    enable = "systemctl enable --now report.timer; systemctl is-active report.timer"
    until_prints(b, enable, "^active")
    check_reports_only_on(b, a)
    b.sh("systemctl disable --now report.timer")


@podman.row()
def stack(cluster: Cluster[Systemd]) -> None:
    """A killed container returns, and a partition freezes both until their node rejoins."""
    (a, b), client = cluster.nodes, Client("10.0.0.60", 8080, 1)
    a.write("/root/stack.toml", STACK)
    a.qctl("config apply /root/stack.toml --yes")
    prints(a, "qctl group move stack b", "on b")
    until_answers(client, "b")
    # A failure within five seconds of the move would send the group back.
    until_prints(b, "qctl events", "stack is online on b")
    b.sh("podman kill stack-api")
    until_prints(b, "qctl events", "stack.api.* has failed")
    until_prints(b, fetch(8081), "^b$")
    cluster.until_healthy()
    until_answers(client, "b")

    with b.silenced():
        until_answers(client, "a")
        for port in 8080, 8081:
            prints(b, fetch(port), "timed out", 28)
    for port in 8080, 8081:
        until_prints(b, fetch(port), "connect", 7)
    cluster.until_healthy()
    prints(a, "qctl group move stack b", "online on b")
    until_answers(client, "b")
    expect(not a.sh("podman ps --all --quiet"), "a has kept a container")
    events = a.qctl("events --of stack.web")
    expect("did not stop in time" not in events, f"a clean stop counts as a timeout: {events}")
    a.qctl("group delete stack --yes")
