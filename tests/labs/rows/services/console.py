"""The console through ssh, on two nodes and a witness with a unit and a replicated database."""

import json
import os
from subprocess import PIPE, Popen

from matrix.browser import Browser, Page
from matrix.checks import expect, run
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.services.hosts import add_units, script, unit

SHOP, DB = '#group-list [data-key="shop"]', '#group-list [data-key="db"]'


@setup(packages=["chromium", "openssh-server", "postgresql"])
def console_hosts() -> tuple[Cluster[Systemd], Page]:
    for key in "host", "user":
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", WORK / key)
    (WORK / "known").write_text(f"10.0.0.* {(WORK / 'host.pub').read_text()}")
    options = f"-F none -i {WORK}/user -oIdentityAgent=none -oUserKnownHostsFile={WORK}/known"
    ssh = script("ssh", f'exec ssh {options} "$@"')
    unit("shop.service", "ExecStart=sleep infinity")
    cluster = build(Systemd, "witness", prepare=add_units)
    for node in cluster.nodes:
        node.sh(f"""
            install --directory --owner postgres /srv/db; mkdir -p /run/sshd
            systemd-run --service-type=notify /usr/sbin/sshd -D -f /dev/null -h {WORK}/host \
                -oAuthorizedKeysFile={WORK}/user.pub -oStrictModes=no
        """)
    cluster.form()
    cluster.qctl("group create shop --prefer a --service shop.service --address 10.0.0.50/24")
    cluster.qctl("group create db --prefer a --postgresql /srv/db/main --address 10.0.0.52/24")
    words = [str(lab.program), "--json", "--ssh=root@10.0.0.1", "console"]
    console = Popen(words, stdin=PIPE, stdout=PIPE, env=os.environ | {"QCTL_SSH_COMMAND": str(ssh)})
    lab.cleanup.callback(console.terminate)
    assert console.stdout
    return cluster, Page(Browser(WORK / "profile"), json.loads(console.stdout.readline())["link"])


def check_healthy_cluster(page: Page) -> None:
    page.shows("#source", "Answered by a")
    page.shows("#verdict.good", "Healthy.", "2 of 2 groups online", "3 of 3 machines up")
    page.shows('#machine-list .good[data-key="witness:pi"]', "witness with a vote")
    page.shows(f"{SHOP}.good", "10.0.0.50", "shop.service", "online on a")
    page.shows(f"{DB}.good", "copy on a: current, primary", "copy on b: current")
    page.shows('[data-key="node-fails/a"]', "db and shop start on b")
    page.picture(lab.results / "hosts.png")
    page.click('[aria-label="Details: shop"]')
    page.shows("#why", "10.0.0.50/24", "shop.service", "If a fails, it starts on b")
    page.press("Escape")


def check_planned_moves(page: Page) -> None:
    for old, new in ("a", "b"), ("b", "a"):
        page.shows("#verdict.good")
        page.click('[aria-label="Move db"]')
        page.shows("#action-plan", f"db moves from {old} to {new}")
        page.click("#action-confirm")
        page.shows("#action-progress", f"Done: db is online on {new}")
        page.press("Escape")
        page.shows(f"{DB}.good", f"copy on {new}: current, primary", f"copy on {old}: current")


@console_hosts.row(alone=True)
def power_loss(scene: tuple[Cluster[Systemd], Page]) -> None:
    """The console shows and moves the groups, and outlives the node through which it was opened."""
    cluster, page = scene
    check_healthy_cluster(page)
    check_planned_moves(page)
    page.shows("#verdict.good")
    cluster.named("a").power_off()
    page.shows("#source", "Answered by b")
    page.shows("#verdict.warn", "Degraded: a is offline", "2 of 2 groups online")
    for group in SHOP, DB:
        page.shows(group, "online on b", "a was lost")
    page.shows(DB, "copy on b: current, primary")
    page.shows("#problem-list h3", "a is offline")
    page.shows('.warn[data-key="node-fails/b"]', "db and shop stop", "no quorum")
    page.picture(lab.results / "hosts-failover.png")
    expect(not page.browser.complaints, f"the browser complains: {page.browser.complaints}")
