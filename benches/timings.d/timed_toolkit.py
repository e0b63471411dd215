"""The rows of disks, logs and stores. A size counts keys, bytes, records or calls."""

import os
import socket
import subprocess
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from random import Random

from matrix.checks import until
from rows.elections.relayed_target import Target
from timing import RECORD_BYTES, Bench, Cost, command, flushes, round_trips, run_once

CALLS = 10, 200, 2_000
TRANSFERS = 300


def serve(bench: Bench, work: Path, stack: ExitStack) -> str:
    """Starts our target, and returns the URL of its disk on one portal."""
    target = Target(bench.qctl, work, "64MiB")
    stack.callback(target.kill)
    return str(target.url.replace(",".join(target.portals), target.portals[0]))


def serve_with_tgt(work: Path, stack: ExitStack) -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        portal = f"127.0.0.1:{free.getsockname()[1]}"
    name, file = "iqn.2026-01.test:tgt", work / "tgt"
    file.write_bytes(bytes(64 << 20))
    os.environ["TGT_IPC_SOCKET"] = str(work / "ipc")
    words = ["tgtd", "-f", "-C", "0", "--iscsi", f"portal={portal}"]
    stack.callback(stack.enter_context(subprocess.Popen(words, stderr=subprocess.DEVNULL)).kill)

    def admin(*words: str) -> bool:
        common = ["tgtadm", "-C", "0", "--lld=iscsi", "--tid=1"]
        return subprocess.run([*common, *words], capture_output=True).returncode == 0

    until("tgt to start", lambda: admin("--op=new", "--mode=target", "-T", name))
    admin("--op=new", "--mode=logicalunit", "--lun=1", "-b", str(file))
    admin("--op=bind", "--mode=target", "-I", "ALL")
    return f"iscsi://{portal}/{name}/1"


def transfers(url: str, size: int, *options: str) -> Cost:
    words = f"qemu-img bench -f raw -d 1 -c {TRANSFERS} -s {size}".split()
    return Cost(float(run_once(*words, *options, url)[0].split()[-2]))


def disks(bench: Bench, work: Path, dice: Random, stack: ExitStack) -> None:
    qctl, url, tgt = bench.qctl, serve(bench, work, stack), serve_with_tgt(work, stack)
    bench.row("version", 0, command(qctl, "version"), "sg_persist -V", command("sg_persist", "-V"))
    for size in 4 << 10, 128 << 10, 1 << 20:
        for name, options in ("writes", ["-w", "--pattern=7"]), ("reads", []):
            ours, theirs = (transfers(disk, size, *options) for disk in (url, tgt))
            bench.row(f"target serve: {TRANSFERS} {name}", size, ours, "tgt", theirs)
    for count in CALLS:
        ours = bench.call("SharedDisk::state", url, count)
        bench.row("scsi: SharedDisk::state", count, ours, "two round trips", round_trips(2 * count))
    url = serve(bench, Path(tempfile.mkdtemp(dir=work)), stack)
    run_once(qctl, "log", "create", url, "--yes")
    registered = 0
    for count in 1, 6, 60:
        for host in range(registered, count):
            key = f"--key={dice.randrange(1, 1 << 63):#x}"
            initiator = f"--initiator=iqn.2026-01.test:{host}"
            run_once(qctl, initiator, "disk", "pr", "register", url, key)
        registered = count
        for verb in "disk show", "disk pr status":
            ours = command(qctl, *verb.split(), url)
            bench.row(verb, count, ours, "iscsi-inq", command("iscsi-inq", url))


def logs(bench: Bench, work: Path, _dice: Random, _stack: ExitStack) -> None:
    qctl, log, copy = bench.qctl, work / "log", work / "copy"
    remove_log, remove_copy = (partial(file.unlink, missing_ok=True) for file in (log, copy))
    for count in 1_000, 100_000, 1_000_000:
        mebibytes = max(4, 4 * count * RECORD_BYTES >> 20)
        layout = [f"--size={mebibytes}MiB", "--segments=8", f"--segment-size={mebibytes * 64}KiB"]
        write = ["dd", f"of={copy}", "bs=1M", "conv=fsync"]
        zeros = command(*write, "if=/dev/zero", f"count={mebibytes}", before=remove_copy)
        ours = command(qctl, "log", "create", log, *layout, before=remove_log)
        bench.row("log create", count, ours, "dd of the file", zeros)
        ours, limit = bench.call("Log::append", log, count), flushes(work, 1, count * RECORD_BYTES)
        bench.row("qlog: Log::append", count, ours, "a write and a flush", limit)
        # The log bypasses the page cache, so that it sees what another host has written.
        read = command("dd", f"if={log}", "of=/dev/null", "bs=1M", "iflag=direct")
        for verb in "show", "verify", "history", "dump", "dump --json":
            ours = command(qctl, "log", *verb.split(), log)
            bench.row(f"log {verb}", count, ours, "a read of the file", read)
        ours = command(qctl, "log", "salvage", log, copy, *layout, before=remove_copy)
        limit = command(*write, f"if={log}", before=remove_copy)
        bench.row("log salvage", count, ours, "dd of the file", limit)


def stores(bench: Bench, work: Path, _dice: Random, stack: ExitStack) -> None:
    url = serve(bench, work, stack)
    for count in CALLS:
        file = work / f"store{count}"
        ours = bench.call("Store::commit", file, count)
        limit = flushes(work, count)
        bench.row("qlog: Store::commit", count, ours, "writes and flushes", limit)
        read = command("dd", f"if={file}", "of=/dev/null", "bs=1M", "iflag=direct")
        ours = bench.call("Store::open", file, count)
        bench.row("qlog: Store::open", count, ours, "a read of the file", read)
        ours = bench.call("Leader::commit", url, count)
        limit = Cost(limit.seconds + round_trips(2 * count).seconds)
        bench.row("quorum: Leader::commit", count, ours, "those, two round trips", limit)
        ours = bench.call("Election::read", url, count)
        bench.row("quorum: Election::read", count, ours, "a round trip", round_trips(count))
