"""What the page says when groups, machines, disks and the console itself fail."""

import os
import signal
from shlex import quote

from matrix.array import Disk
from matrix.browser import Page
from matrix.cgroup import Cgroup
from matrix.checks import until
from matrix.cluster import build
from matrix.lab import WORK
from matrix.rows import setup
from rows.console import probes
from rows.console.desk import (
    HEALTHY,
    MARKUP,
    Desk,
    cannot_confirm,
    confirm,
    control,
    picture,
    row,
    scene,
)


@scene()
def failed_group(desk: Desk, page: Page) -> None:
    """A failure is explained once, legibly in both schemes and on a phone, and can be retried."""
    broken = WORK / "broken"
    script = f"test -e {broken} && exit 3; exec sleep infinity"
    desk.qctl(f"group create report --only b -- sh -c '{script}'")
    desk.qctl("resource set report.service restart=never")
    broken.touch()
    desk.qctl("group restart report || [ $? = 36 ]")
    page.shows("#verdict.bad", "Down: report has failed")
    page.shows("#problem-list .bad", "report has failed", "status 3")
    assert "status 3" not in page.shows(row("report"), "down since")
    assert len(page.texts("#problem-list button")) == 1
    assert page.shows("#problem-list code") in desk.host.output("status").partition("NEXT")[2]
    for scheme in "dark", "light":
        page.screen(scheme=scheme)
        contrast, text = page.value(probes.LOWEST_CONTRAST)
        assert contrast >= 4.5, (scheme, contrast, text)
    page.click("#problem-list button")
    page.shows("#why .events", "status 3")
    page.press("Escape")

    for width in 320, 390:
        page.screen(width, 844)
        assert page.value("document.documentElement.scrollWidth") == width
    parts = ["verdict", "problems", "groups", "machines", "failures", "history", "source"]
    tops = page.value(f"{parts}.map((id) => document.getElementById(id).offsetTop)")
    assert tops == sorted(set(tops)), tops
    picture(page, "narrow")
    broken.unlink()
    page.click(control("Retry report"))
    confirm(page)
    page.screen()
    page.shows("#sentence", HEALTHY)
    page.shows('[data-key="node-fails/b"]', "report stops")
    desk.qctl("group delete report --yes")


@scene(alone=True)
def one_loss_after_another(desk: Desk, page: Page) -> None:
    """The page reports the loss of the owner, a disk, the quorum, its node and its console."""
    page.screen(scheme="dark")
    desk.cluster.named("a").power_off()
    page.shows("#verdict.warn", "Degraded: a is offline")
    page.shows("#problem-list", "a is offline")
    page.shows('#machine-list [data-key="a"]', "last seen")
    page.shows(row("web"), "a was lost")
    page.shows("#timeline li", "a was lost")
    until("plans without a", lambda: not page.texts('[data-key="node-fails/a"]'))
    picture(page, "failover")

    page.shows("#disks", "the only one")
    array = (first := desk.cluster.disks[0]).array
    second, third = (Disk(array, f"disk{n}", f"{array.address}:{3260 + n}") for n in (1, 2))
    desk.qctl(f"cluster disk add {second} {third}")
    page.shows("#disks", "2 needed, 1 can still fail")
    page.shows('[data-key="disk-fails"]', "a majority remains")
    third.stop()
    page.shows("#disks", "none can still fail")
    page.shows("#disks .bad", "does not respond")
    page.shows("#problem-list", "not respond", "qctl cluster disk list")

    first.stop()
    desk.cluster.named("c").power_off()
    page.shows("#source", "b cannot reach an owner")
    page.shows("#problem-list", "Nobody owns the quorum disk")
    page.click(control("Details: db"))
    os.kill(desk.host.service(), signal.SIGKILL)
    page.shows("#verdict.unknown", "No answer from b since")
    page.shows("#why [role=alert]", "No answer from b since")
    style = "getComputedStyle(document.querySelector('#why > *'))"
    assert page.value(f"{style}.filter") == "grayscale(1)"
    page.press("Escape")
    page.click("#group-list [data-key=Stop]")
    page.shows("#action-plan", "There is no plan")
    assert cannot_confirm(page)
    page.press("Escape")
    desk.console.kill()
    assert "from b" not in page.shows("#verdict.unknown", "qctl console has ended")


@setup(packages=["chromium"])
def console_witness() -> Desk:
    (cluster := build(Cgroup, "witness")).form()
    cluster.qctl("network add lan 127.0.0.0/24")
    cluster.qctl("group create web --prefer a -- sleep infinity")
    return Desk(cluster, "a")


@scene(console_witness, alone=True)
def lost_quorum(desk: Desk, page: Page) -> None:
    """One network raises no warning, but a pause, a lost witness and a lost quorum do."""
    page.screen(390, 844)
    page.shows("#totals", "3 of 3 machines up")
    page.shows("#failure-list .idle", "the only network fails")
    until("no warning", lambda: not page.texts(".warn"))
    assert sorted(page.texts("#disks code")) == ["node:a", "node:b", "witness:pi"]
    groups = "document.getElementById('groups').getBoundingClientRect()"
    assert page.value(f"{groups}.bottom < innerHeight")
    page.screen()
    desk.qctl("node pause b")
    page.shows("#verdict.warn", "Degraded: b is paused")
    page.click('#problem-list [data-key="Resume b"]')
    confirm(page, "b can run groups again")
    _, second, witness = desk.cluster.members()
    witness.power_off()
    page.shows("#disks .bad", "witness:pi")
    page.shows("#verdict.warn", "2 of 3 machines up", "the witness pi does not respond")
    page.shows("#problem-list", "witness:pi", "qctl witness list")
    page.shows('.warn[data-key="node-fails/b"]', "web stops", "no quorum")
    second.power_off()
    page.shows("#verdict.bad", "Down", "no quorum without")
    advice = "No quorum without", "reconnect the missing machines"
    page.shows("#problem-list li:first-child", *advice)
    page.shows(row("web"), "regains quorum · down since")
    assert "os error" not in page.shows("#verdict")


@setup(packages=["chromium"])
def console_alone() -> Desk:
    (cluster := build(Cgroup, "hosted", "a")).form()
    return Desk(cluster, "a")


@scene(console_alone)
def halted_roll(desk: Desk, page: Page) -> None:
    """The panel of a roll that has halted shows why, and the next steps, until it is cancelled."""
    desk.qctl(f"roll start --detach -- false {quote(MARKUP)}")
    page.shows("#roll code", MARKUP)
    page.shows('#roll .bad[data-key="a"]', "failed")
    page.shows("#roll .note", "the command exited with status 1")
    page.shows("#roll .choices", "qctl roll skip a")
    page.shows("#roll .command:has(.primary)", "qctl roll retry")
    assert not page.texts("#problems")
    desk.qctl("roll cancel")
    until("the roll to disappear", lambda: page.value("document.getElementById('roll').hidden"))
