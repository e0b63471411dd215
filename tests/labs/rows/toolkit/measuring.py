"""The page on benchmarks."""

import signal

from matrix.checks import expect, until
from matrix.manual import check_sample
from rows.toolkit.hosts import ISCSI, TMP, Site, follows
from rows.toolkit.pages import Command


@follows("measuring.md#measure-your-own-disks", "measuring.md#read-the-results")
def benchmarks(site: Site, failover: Command, disk: Command, arbitration: Command) -> None:
    # Without a disk, they use an emulated one.
    named = f"{site.disk('a')} --yes" if site.kind == "iscsi" else ""
    check_sample(failover.sample, site.run("a", failover.adding(named)))
    site.run("a", disk)
    site.run("a", arbitration.adding(named))


@follows("measuring.md#measure-a-pause", kinds=ISCSI)
def pause(site: Site, measure: Command) -> None:
    # The benchmark is not shortened, because Ctrl-C ends it.
    benchmark = site.start("a", measure.replacing("10m", "600s"))
    benchmark.until("measuring for")
    site.targets["quorum"].child.send_signal(signal.SIGSTOP)
    benchmark.until("no answer for", 2)
    site.targets["quorum"].child.send_signal(signal.SIGCONT)
    benchmark.until("the disk paused for")
    expect(benchmark.stop(signal.SIGINT) == 130, "Ctrl-C does not exit with 130")
    expect(
        "needs --freeze-for" in benchmark.printed() and (TMP / "disk.html").exists(),
        "it does not report the pause",
    )


@follows(
    "measuring.md#time-writes-and-reservation-changes", "measuring.md#what-a-benchmark-changes"
)
def leftovers(
    site: Site, write: Command, clean_up: Command, clear: Command, clear_own: Command
) -> None:
    # On a quick disk, the benchmark has a key too briefly for a kill to hit. Only a target is slow.
    site.create("spare", options="--behaviour standard,slow-changes")
    spare = site.disk("a", "spare")
    site.run("a", write)
    site.expect_free(spare)

    def has_left_a_key() -> bool:
        benchmark = site.start("a", write.replacing("10m", "600s"))
        until(
            "a key", lambda: "0x" in site.run("c", f"qctl disk pr status {site.disk('c', 'spare')}")
        )
        benchmark.stop(signal.SIGKILL)
        return "0x" in site.run("c", f"qctl disk pr status {site.disk('c', 'spare')}")

    if site.kind == "iscsi":
        until("a killed benchmark leaves its key", has_left_a_key)
    site.run("a", clean_up.replacing("DISK", spare))
    site.expect_free(spare)
    site.reserve("a", "0xa")
    site.run("a", clear, code=107, prints="holds the reservation")
    site.run("a", clear_own)
    site.reserve("b", "0xb")
    site.run("a", clear)
    site.expect_free()


@follows("measuring.md#failover-between-two-machines", kinds=ISCSI)
def failover_between_machines(site: Site, failover: Command) -> None:
    site.run("a", failover, prints="next owner")
    site.expect_free("/dev/mapper/spare")


@follows("measuring.md#a-groups-downtime", kinds=ISCSI)
def downtime(site: Site, cluster: Command) -> None:
    site.serve("q", "--listen 192.0.2.1", "512MiB")
    is_toolkit = site.hosts["a"].attempt("qctl group list").returncode == 9
    site.run("a", cluster, code=9 if is_toolkit else 0)
