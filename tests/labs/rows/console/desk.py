"""An operator's desk: a cluster, a console on its node b, and a browser with the console's page."""

import functools
import json
import subprocess
from collections.abc import Callable
from subprocess import PIPE

from matrix.browser import Browser, Page
from matrix.cgroup import Cgroup
from matrix.checks import expect
from matrix.cluster import Cluster, build
from matrix.lab import WORK, lab
from matrix.rows import Setup, setup

MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>"
HEALTHY = "Healthy."

Play = Callable[["Desk", Page], None]


class Desk:
    def __init__(self, cluster: Cluster[Cgroup], host: str) -> None:
        self.cluster, self.host = cluster, cluster.named(host)
        self.qctl, self.browser = self.host.qctl, Browser(WORK / "profile")
        self.page = self.open()
        self.link, self.console = self.last_link, self.last_console

    def open(self, options: str = "", script: str = "") -> Page:
        """Starts another console, and opens its link in a page that first runs the script."""
        words = self.host.command(f"exec qctl --json console {options}")
        self.last_console = process = subprocess.Popen(words, stdin=PIPE, stdout=PIPE)
        assert process.stdout
        self.last_link = json.loads(process.stdout.readline())["link"]
        return Page(self.browser, self.last_link, script=script)


@setup(packages=["chromium"])
def console() -> Desk:
    (cluster := build(Cgroup)).form()
    for group, node in {"web": "a", "db": "b", "files": "c", "mail": "c"}.items():
        cluster.qctl(f"group create {group} --prefer {node} -- sleep infinity")
    return Desk(cluster, "b")


def scene(of: Setup[Desk] = console, alone: bool = False) -> Callable[[Play], object]:
    """Makes a row that gets the desk and its page, and in which no page may raise an exception."""

    def register(play: Play) -> object:
        @functools.wraps(play)
        def checked(desk: Desk) -> None:
            desk.page.shows("#verdict.good", HEALTHY)
            play(desk, desk.page)
            expect(not desk.browser.complaints, f"Chromium reports: {desk.browser.complaints}")

        return of.row(alone=alone)(checked)

    return register


def row(group: str) -> str:
    return f'#group-list [data-key="{group}"]'


def control(label: str) -> str:
    return f'#page [aria-label="{label}"]'


def submit(page: Page, **fields: str) -> None:
    for name, value in fields.items():
        page.choose(f"#edit-{name}", value)
    page.click("#editor .primary")


def edit(page: Page, group: str, label: str, **fields: str) -> None:
    """Clicks a button in a group's dialog, and submits its form if there are fields."""
    page.click(control(f"Details: {group}"))
    page.click(f'#why [aria-label="{label}"]')
    if fields:
        submit(page, **fields)


def confirm(page: Page, plan: str = "", result: str = "Done") -> None:
    page.shows("#action-plan", plan)
    page.click("#action-confirm")
    page.shows("#action-progress", result)
    page.click("#action-close")


def cannot_confirm(page: Page) -> bool:
    return bool(page.value("document.getElementById('action-confirm').disabled"))


def shows_verdict_of_status(desk: Desk, page: Page, state: str, words: str) -> None:
    """Waits until the page has these words, and the verdict and every line of `qctl status`."""
    page.shows({"degraded": "#verdict.warn", "down": "#verdict.bad"}[state], words)
    status, text = desk.host.status(), page.shows("#verdict").lower()
    assert status["state"] == state, status
    assert all(line.lower() in text for line in status["summary"]), (text, status["summary"])


def picture(page: Page, name: str) -> None:
    page.shows('#failure-list[aria-busy="false"]')
    page.picture(lab.results / f"{name}.webp")
