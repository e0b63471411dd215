"""The size of the program, and what `arbitrate` costs while nothing happens."""

import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from random import Random

from costs.usage import wake_ups
from matrix.checks import until
from timed_toolkit import serve
from timing import Bench

IDLE_S = 10


def contend(bench: Bench, url: str, work: Path, node: int, event: str, stack: ExitStack) -> int:
    """Starts a contender, waits for the event, and returns its process id."""
    events = work / f"events{node}"
    events.touch()
    words = [bench.qctl, "--json", f"--initiator=iqn.2026-01.test:{node}", "arbitrate", url]
    words += [f"--node={node}", "--wait", f"--events={events}", "--", "sleep", "infinity"]
    environment = os.environ | {"QCTL_HOST_FILES": str(work / f"node{node}")}
    process = stack.enter_context(subprocess.Popen(words, env=environment))
    stack.callback(process.terminate)
    until(f"the event {event}", lambda: f'"event":"{event}"' in events.read_text())
    return process.pid


def print_idle(name: str, process: int) -> None:
    before = wake_ups([process])
    time.sleep(IDLE_S)
    rate = (wake_ups([process]) - before) / IDLE_S
    kibibytes = int(Path(f"/proc/{process}/status").read_text().split("VmRSS:")[1].split()[0])
    print(f"{name:54}{kibibytes * 1024 / 1e6:7.1f}  {rate:.0f} wake-ups a second", flush=True)


def idle(bench: Bench, work: Path, _dice: Random, stack: ExitStack) -> None:
    print(f"{'the program':54}{Path(bench.qctl).stat().st_size / 1e6:7.1f}")
    url = serve(bench, work, stack)
    print_idle("arbitrate: an idle owner", contend(bench, url, work, 1, "owner", stack))
    print_idle("arbitrate: a waiting host", contend(bench, url, work, 2, "lost", stack))
