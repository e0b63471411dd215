"""Plays series of rows, each series in a process and in namespaces of its own."""

import os
import shutil
import signal
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from matrix.cgroup import cgroup_of_lab, remove_cgroup
from matrix.lab import lab
from matrix.network import isolate
from matrix.rows import Row

# Forming a cluster takes more processor time than running it.
STAGGER_S = 4


def result(results: Path, row: Row) -> str:
    file = results / row.name / "result"
    return file.read_text() if file.exists() else "not run"


def has_passed(results: Path, row: Row) -> bool:
    return result(results, row).startswith("passed")


def play_here(series: list[Row], results: Path) -> None:
    """Plays rows on the same machines, until one fails."""
    isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    terminal, scene = os.fdopen(os.dup(1), "w"), None
    with lab.cleanup:
        for row in series:
            lab.results, began, verdict = results / row.name, time.monotonic(), "passed"
            lab.results.mkdir(parents=True)
            lab.random.seed(f"{lab.seed} {row.name}")
            with (lab.results / "output").open("a") as output:
                for descriptor in 1, 2:
                    os.dup2(output.fileno(), descriptor)
            try:
                scene = row.setup.make(**row.variant) if row is series[0] else scene
                row.play(scene)
                row.setup.after(scene)
            except Exception:
                verdict = "FAILED"
                traceback.print_exc()
                keep_evidence()
            sys.stdout.flush()
            (lab.results / "result").write_text(f"{verdict} in {time.monotonic() - began:.0f} s")
            printed = (lab.results / "output").read_text(errors="replace").splitlines()
            lines = [f"{row.name}: {result(results, row)}", *printed[-60:]]
            print(*lines, sep="\n    ", file=terminal, flush=True)
            if verdict != "passed":
                return


def keep_evidence() -> None:
    for report in lab.reporters:
        try:
            report(lab.results)
        except Exception as error:
            print(f"some evidence is missing: {error!r}")
    print(f"status, events and logs are in {lab.results}")


def play_elsewhere(series: list[Row], results: Path) -> None:
    """After a failure, the remaining rows get new machines."""
    while series:
        names = ",".join(row.name for row in series)
        process = subprocess.Popen([*sys.orig_argv, "--here", names], stdin=subprocess.DEVNULL)
        process.wait()
        remove_cgroup(cgroup_of_lab(process.pid))
        if process.returncode == -signal.SIGINT:
            return
        series = [row for row in series[1:] if not (results / row.name).exists()]


def play(rows: list[Row], results: Path, jobs: int) -> None:
    by_machines: dict[object, list[Row]] = {}
    for row in rows:
        shutil.rmtree(results / row.name, ignore_errors=True)
        key = row.name if row.is_alone else (row.setup.name, *row.variant.values())
        by_machines.setdefault(key, []).append(row)
    # The longest series begin first.
    all_series = sorted(by_machines.values(), key=len, reverse=True)
    light = [series for series in all_series if not series[0].setup.is_heavy]
    pool = ThreadPoolExecutor(jobs)
    try:
        plays = []
        for number, series in enumerate(light):
            time.sleep(STAGGER_S * (0 < number < jobs))
            plays.append(pool.submit(play_elsewhere, series, results))
        for one in plays:
            one.result()
    finally:
        pool.shutdown(cancel_futures=True)
    for series in all_series:
        if series[0].setup.is_heavy:
            play_elsewhere(series, results)
