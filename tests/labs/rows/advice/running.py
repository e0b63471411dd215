"""Situations in which the cluster keeps its machines."""

from matrix.checks import expect, find, until
from matrix.lab import WORK
from rows.advice.office import Office, advice, advice_medium

LEARNT = "has taken up to"


@advice.row(long=lambda variant: variant["quorum"] == "witness")
def mistyped_check(office: Office) -> None:
    """A mistyped check is found and corrected during a start, and a slow start can be forgotten."""
    a, url = office.a, "http://localhost:8080"
    a.qctl("group stop job")
    a.qctl(f"resource set job.service check={url}/helth")
    # The cluster learns a start time above 10 s.
    page = office.ask("qctl group start job --wait 15s")
    find("HTTP status 404", office.ask(find("qctl status", page)[0]))
    a.qctl(f"resource set job.service check={url}/health")
    office.until_healthy()
    expect(LEARNT not in a.qctl("group show job"), "the wait for a wrong check was learnt")
    (slow := WORK / "slow").touch()
    a.qctl(f"group move job {office.cluster.other(office.cluster.node_of('job')).name}")
    slow.unlink()
    page = a.until_says("group show job", LEARNT).string
    office.follow(page, "qctl group set job longest_start=")
    expect(LEARNT not in a.qctl("group show job"), "the start time is still there")
    office.check_failover()


@advice.row(long=lambda variant: variant["quorum"] == "witness")
def under_nohup(office: Office) -> None:
    """The advised setting reloads a group on a node that was started under nohup."""
    a, b = office.cluster.nodes
    b.power_off()
    a.until_says("status", "a +online .*owner")
    a.until_says("group list", "job +is online on a")
    b.boot()
    b.sh("nohup qctl cluster start")
    office.until_healthy()
    a.qctl("group move job b")
    setting = find("reload_signal=[A-Z]+", office.ask("qctl group reload job"))[0]
    a.qctl(f"resource set job.service {setting}")
    (reloads := WORK / "reloads").write_text("")
    a.qctl("group reload job")
    until("job to reload", lambda: reloads.read_text() == "b\n", 60)
    office.check_failover()


@advice_medium.row()
@advice.row()
def stalled_node(office: Office) -> None:
    """Status asks to power off a node that stalls with an address, until that node rejoins."""
    a, b = office.cluster.nodes
    a.qctl("group move job b")
    with b.frozen():
        a.until_says("group list", "job +is online on a")
        a.until_says("status", "power off that node")
    office.until_healthy()
    until("status to stop asking", lambda: "power off" not in a.qctl("status"), 60)
    a.until_says("history job", "b was lost .it had stalled")
    office.check_failover()
