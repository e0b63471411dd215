"""Types the walk-through's commands, and does what it asks the reader to do by hand."""

import re
import shlex
import subprocess
import time

from matrix.checks import ROOT, expect, say, until
from matrix.lab import lab
from matrix.network import NETWORKS
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San

from rows.walkthrough.page import STEP, comparable, wrapped
from rows.walkthrough.room import walkthrough

PAGE = ROOT / "docs/start/san.md"
PAGE_LAN, LAN = "192.0.2.", f"{NETWORKS['lan']}."
DEGRADED = 36
FETCH = f"curl --silent --fail --connect-timeout 0.3 --max-time 30 http://{LAN}50/"


def type_on(node: Qemu, command: str) -> tuple[int, str]:
    bash = f"timeout 180 bash -o pipefail -c {shlex.quote(command)}"
    done = node.attempt(f"cd /root; HOME=/root {bash} 2>&1")
    return done.returncode, done.stdout


def type_on_client(command: str) -> tuple[int, str]:
    # The caller's environment may name a proxy.
    return subprocess.getstatusoutput(f"export no_proxy='*'; {command}")


class Reader:
    def __init__(self, room: San) -> None:
        self.room, (self.a, self.b) = room, room.nodes
        self.differences: list[str] = []
        self.actions = {
            "wait until healthy": room.until_healthy,
            "pull the cable": self.pull_cable,
            "reconnect the cable": self.reconnect_cable,
            "pull the plug": self.pull_plug,
            "switch on": self.switch_on,
        }

    def follow(self, step: re.Match[str]) -> str:
        """Performs a step, and returns its text with the output of this run."""
        if action := step["action"]:
            say(action)
            self.actions[action]()
            return step[0]
        host, command, shown = step.group("host", "command", "output")
        say(f"{host}: {command}")
        typed = command.replace(PAGE_LAN, LAN)
        if host == "client":
            status, output = type_on_client(typed)
        else:
            status, output = type_on(self.room.named(host), typed)
        output = output.replace(LAN, PAGE_LAN)
        print(wrapped(output), end="", flush=True)
        expected = DEGRADED if "degraded" in shown else 0
        expect(status == expected, f"{command} exits with {status} instead of {expected}")
        if comparable(output) != comparable(shown):
            say(f"the page shows instead:\n{shown}")
            self.differences.append(command)
        return step[0].removesuffix(shown) + wrapped(output)

    def pull_cable(self) -> None:
        self.room.pull(self.a, 1)
        self.room.until_paths(self.a, 1)
        until("a reported problem", lambda: self.a.status().get("problems"), pause=1)

    def reconnect_cable(self) -> None:
        self.room.plug(self.a, 1)
        self.room.until_paths(self.a, 2)
        self.room.until_healthy()

    def pull_plug(self) -> None:
        def is_online() -> bool:
            groups = self.b.status().get("groups", [])
            return [(group["state"], group["node"]) for group in groups] == [("online", "b")]

        before, lost = type_on_client(FETCH), time.monotonic()
        self.a.power_off()
        until("a reply from b", lambda: type_on_client(FETCH)[0] == 0)
        say(f"the client waited for {time.monotonic() - lost:.1f} s")
        expect(type_on_client(FETCH) == before, f"b does not serve what a has synced: {before}")
        until("the group to be online on b", is_online, pause=1)

    def switch_on(self) -> None:
        self.room.power_on(self.a)
        self.room.until_paths(self.a, 2)
        self.room.until_healthy()


@walkthrough.row(alone=True)
def page(room: San) -> None:
    """The commands of "Two nodes on a SAN" print what the page shows, except times and devices.

    To update the page, replace it with the file san.md from the row's results.
    """
    reader = Reader(room)
    text, count = STEP.subn(reader.follow, PAGE.read_text())
    expect(count, "the page has no steps")
    (lab.results / PAGE.name).write_text(text)
    expect(not reader.differences, f"the page has other output for {reader.differences}")
