"""Measures pauses and takeovers beside sanlock, for `benches/figures`."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from matrix.array import Disk, loop_device
from matrix.cgroup import Cgroup
from matrix.checks import expect, run, until
from matrix.lab import WORK
from matrix.namespace import Namespace
from matrix.rows import setup
from rows.contenders.contender import booted
from rows.contenders.pauses import Site, start_two

IO_TIMEOUTS_S = 1, 10
# sanlock's disks pause because their files are in this file system, which is frozen.
PAUSING = WORK / "pausing"


class Lease:
    """Two daemons on a loop device. A process of the first holds the lease."""

    def __init__(self, folder: Path, io_timeout_s: int) -> None:
        name = f"{folder.name}-{io_timeout_s}"
        disk, timeout = loop_device(folder / f"{name}.image", 4 << 20), f"-o {io_timeout_s}"
        self.resource = f"-r lab:lease:{disk}:1048576"
        self.hosts = [booted(f"{name}-{number}", number) for number in (1, 2)]
        for host in self.hosts:
            host.environment |= {"SANLOCK_RUN_DIR": str(host.files), "SANLOCK_PRIVILEGED": "0"}
        self.hosts[0].sh(f"sanlock direct init -s lab:0:{disk}:0 {timeout}")
        self.hosts[0].sh(f"sanlock direct init {self.resource}")
        for host in self.hosts:
            host.spawn(f"exec sanlock daemon -D -w 0 -h 0 -l 0 -U root -G root -e {host.name}")
            join = f"sanlock client add_lockspace -s lab:{host.number}:{disk}:0 {timeout}"
            until("sanlock to join", partial(host.succeeds, join))
        hold = f"exec sanlock client command {self.resource} -c /bin/sleep 3600"
        self.holder = self.hosts[0].spawn(hold)

    def is_free(self) -> bool:
        return self.hosts[1].succeeds(f"sanlock client command {self.resource} -c /bin/true")


def takeover_ms(owner: Cgroup, has_happened: Callable[[], bool], pause_s: float) -> int:
    began = time.monotonic()
    owner.power_off()
    until("a takeover", has_happened, 300, pause_s)
    return round((time.monotonic() - began) * 1000)


@setup(packages=["sanlock", "e2fsprogs"])
def beside_sanlock() -> Site:
    PAUSING.mkdir()
    run("mke2fs", "-q", "-t", "ext4", device := loop_device(WORK / "pausing.image", 32 << 20))
    run("mount", device, PAUSING)
    array = booted("array", 99, Namespace)
    return start_two(Disk(array, "disk").url, array, "")


@beside_sanlock.row(long=True)
def pauses(site: Site) -> None:
    """Prints the longest pause that each system survives, and the time of its takeover."""
    with ThreadPoolExecutor(4) as pool:
        starts = [pool.map(Lease, [folder] * 2, IO_TIMEOUTS_S) for folder in (PAUSING, WORK)]
        paused, killed = map(list, starts)
        process = site.settle().process
        expect(not any(lease.is_free() for lease in killed), "sanlock does not hold its lease")
        takeovers = [pool.submit(takeover_ms, one.hosts[0], one.is_free, 0.5) for one in killed]
        survived = [0, 0, 0]
        for seconds in 1, 5, 10, 60, 85:
            run("fsfreeze", "--freeze", PAUSING)
            try:
                site.pause(seconds)
            finally:
                run("fsfreeze", "--unfreeze", PAUSING)
            lives = [site.settle().process == process, *(o.holder.poll() is None for o in paused)]
            survived = [seconds if now else old for old, now in zip(survived, lives, strict=True)]
    owner = site.a if site.work.last().node == "a" else site.b
    ours = takeover_ms(owner.machine, lambda: site.work.last().node != owner.name, 0.05)
    print("sanlock has version", run("sanlock", "version", capture_output=True).stdout.strip())
    names = "qctl", *(f"sanlock with io_timeout {seconds}" for seconds in IO_TIMEOUTS_S)
    times = ours, *(one.result() for one in takeovers)
    for name, seconds, ms in zip(names, survived, times, strict=True):
        print(f"{name}: survived {seconds} s, took over in {ms} ms")
