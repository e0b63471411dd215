"""What an operator sees of a healthy cluster, and moves, holds and pauses."""

from concurrent.futures import ThreadPoolExecutor

from matrix.browser import Page
from matrix.checks import until
from matrix.lab import WORK
from rows.console import probes
from rows.console.desk import (
    HEALTHY,
    Desk,
    cannot_confirm,
    confirm,
    control,
    picture,
    row,
    scene,
    shows_verdict_of_status,
)


@scene()
def overview(desk: Desk, page: Page) -> None:
    """The page agrees with `plan`, names every control, and loads nothing from elsewhere."""
    assert page.value("[location.hash, document.title]") == ["", f"alpha: {HEALTHY}"]
    assert not page.texts("#problems, #create")
    for node in "abc":
        page.shows(f'#machine-list [data-key="{node}"]', "GiB used", "reachable · v")
        for fate in desk.host.json(f"plan node-fails {node}")["groups"]:
            forecast = f'[data-key="node-fails/{node}"]'
            page.shows(forecast, f"on {fate['to']} after about", fate["group"])
    page.shows(f"{row('web')}.good", "online on a")
    page.shows("#source", "Answered by b", "in contact with the owner, a")
    tree = page.call("Accessibility.getFullAXTree")["nodes"]
    roles = "button", "combobox", "searchbox", "region"
    names = [one["name"]["value"] for one in tree if one.get("role", {}).get("value") in roles]
    assert len(names) > 20 and all(names), names
    loaded = "performance.getEntriesByType('resource')"
    assert page.value(f"{loaded}.filter((one) => !one.name.startsWith(location.origin))") == []


@scene()
def keyboard(desk: Desk, page: Page) -> None:
    """The keyboard alone moves a group, after a plan that changes nothing."""

    def is_on_move() -> bool:
        return bool(page.value("document.activeElement.ariaLabel == 'Move web'"))

    def tab() -> bool:
        page.press("Tab")
        return is_on_move()

    page.press("/")
    page.type("we")
    page.shows("#group-count", "1 of 4")
    until("the focus to reach the button", tab, pause=0.03)
    page.press("Enter")
    page.choose("#action-to", "b")
    page.shows("#action-plan", "web moves from a to b; nothing else stops or starts")
    page.press("Tab")
    page.type("a's fan is loud")
    page.shows("#action-command", "qctl group move web b --reason 'a'\\''s fan is loud'")
    assert desk.cluster.group("web")["node"] == "a"
    page.press("Enter")
    page.shows("#action-progress", "Done: web is online on b")
    page.press("Escape")
    page.shows(row("web"), "moved from a; now on b")
    assert is_on_move()
    page.shows("#event-list .person", "a's fan is loud")
    page.shows('[data-key="node-fails/a"]', "no group is affected")
    page.choose("#search", "")
    page.click(control("Move web"))
    page.choose("#action-to", "a")
    page.shows("#action-plan", "web moves from b to a (its last move took")
    picture(page, "move")
    confirm(page, result="Done: web is online on a")
    page.shows("#sentence", HEALTHY)
    picture(page, "well")


@scene()
def holds(desk: Desk, page: Page) -> None:
    """A hold refuses a move that is being planned, and the page names and ends every hold."""
    page.click(control("Move db"))
    page.shows("#action-plan", "db moves from b to")
    desk.qctl("group hold db")
    page.shows(f"{row('db')} .tag", "held")
    page.shows("#action-plan .bad", "Refused: db is held", "qctl group unhold db")
    assert cannot_confirm(page)
    page.press("Escape")
    page.click(control("Unhold db"))
    confirm(page)
    assert not desk.host.json("group show db")["groups"][0]["held"]

    page.click(control("Hold web"))
    confirm(page, "web is not checked")
    shows_verdict_of_status(desk, page, "degraded", "web is held")
    assert page.texts("#problem-list h3") == ["web is held"]
    page.click('#problem-list [data-key="Unhold web"]')
    confirm(page, "manages web again")
    desk.qctl("cluster hold --for 10m")
    shows_verdict_of_status(desk, page, "degraded", "the cluster is on hold")
    problem = page.shows("#problem-list li", "held until", "qctl cluster unhold")
    assert page.texts("#problem-list li") == [problem]
    page.click("#problem-list button")
    confirm(page, "manages its groups again")
    page.shows("#verdict.good", HEALTHY)


@scene()
def pause(desk: Desk, page: Page) -> None:
    """A pause warns of a group that cannot leave, and a slow stop never counts as an outage."""
    may_stop = WORK / "may-stop"
    slow = f"trap 'until test -e {may_stop}; do sleep 0.1; done; exit' TERM; sleep infinity & wait"
    desk.qctl(f'group create slow --prefer c -- sh -c "{slow}"')
    desk.qctl("group create bound --only c -- sleep infinity")
    page.shows("#totals", "6 of 6 groups online")
    page.shows("#verdict.good", HEALTHY)
    page.value(probes.RECORD_SENTENCES)
    page.click(control("Pause c"))
    page.shows("#action-plan .warn", "cannot leave c", "bound")
    page.click("#action-confirm")
    page.shows("#verdict.warn", "slow is stopping on c")
    page.shows(f"{row('slow')}.warn", "stopping on c")
    may_stop.touch()
    page.shows("#action-progress", "still on c: bound")
    page.press("Escape")
    sentences = page.value("sentences")
    assert not any(one.startswith("Down") for one in sentences), sentences
    desk.host.sh("""qctl node resume c; qctl group move files c; qctl group move mail c
        qctl group delete slow --yes; qctl group delete bound --yes""")


@scene()
def name_used_again(desk: Desk, page: Page) -> None:
    """A new group does not show the past of a deleted one with its name."""
    desk.qctl("group create again --prefer c -- sleep infinity")
    desk.qctl("group move again a")
    page.shows(row("again"), "moved from c")
    desk.qctl("group delete again --yes")
    desk.qctl("group create again --prefer b -- sleep infinity")
    page.shows(row("again"), "online on b")
    page.shows('#failure-list[aria-busy="false"]', "again")
    assert "moved" not in page.shows(row("again"))
    desk.qctl("group delete again --yes")


@scene(alone=True)
def thousand_groups(desk: Desk, page: Page) -> None:
    """Among 1,000 groups the page lists 25, and finds others by name, machine and state."""

    def create(number: int) -> object:
        return desk.host.api.request(f"/groups/many-{number:04}", {"at_once": True})

    with ThreadPoolExecutor(12) as pool:
        assert all(pool.map(create, range(996)))
    page.shows("#totals", "1000 of 1000 groups online")
    assert len(page.texts("#group-list > li")) == 25
    page.choose("#search", "many-09")
    page.shows("#group-count", "96 of 1000")
    page.choose("#search", "")
    page.choose("#machine-filter", "c")
    page.shows("#group-count", f"{len(desk.host.status()['nodes'][2]['groups'])} of 1000")
    page.choose("#machine-filter", "")
    page.choose("#state-filter", "stopped")
    desk.qctl("group stop many-0500")
    page.shows(row("many-0500"), "stopped")
    assert len(page.texts("#group-list > li")) == 1
