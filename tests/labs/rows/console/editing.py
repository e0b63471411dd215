"""Groups are created, changed and repaired in a console that has --edit."""

import sys

from matrix.browser import Page
from matrix.checks import until
from matrix.lab import WORK
from rows.console import probes
from rows.console.desk import (
    MARKUP,
    Desk,
    cannot_confirm,
    confirm,
    control,
    edit,
    picture,
    row,
    scene,
    shows_verdict_of_status,
    submit,
)

CHECK = "http://127.0.0.1:8080/health"


def create_shop(desk: Desk, page: Page) -> None:
    page.click("#create")
    fields = {"command": "sleep 'infinity'", "description": "The online shop", "check": CHECK}
    for mistake, error in [
        ({"_name": "web/stop", **fields}, "A name begins with"),
        ({"_name": "магазин"}, "one of A–Z, a–z and 0–9"),
        ({"_name": "shop", "address": "localhost"}, "only to a local address"),
    ]:
        submit(page, **mistake)
        page.shows("#editor [role=alert]", error)
    desk.qctl("network add shops 192.0.2.0/25")
    submit(page, address="192.0.2.50")
    page.shows("#action-command code", "--address 192.0.2.50/25")
    page.click("#action-back")
    desk.qctl("network remove shops")
    submit(page, address="", prefer="nobody")
    page.shows("#action-plan .bad", "nobody")
    assert cannot_confirm(page)
    page.click("#action-back")
    submit(page, prefer="b")
    page.shows("#action-warning", "root shell")
    page.shows("#action-plan", "shop starts on b", "The online shop")
    _, noun, verb, rest = page.shows("#action-command code").split(maxsplit=3)
    changes = desk.host.json(f"{noun} {verb} --dry-run {rest}")["changes"]
    assert len(changes) == len(page.texts(".differences li")), changes
    assert len(desk.host.status()["groups"]) == 4
    picture(page, "create")
    confirm(page, "shop starts on b")


@scene()
def life_of_a_group(desk: Desk, _: Page) -> None:
    """Forms refuse mistakes, and create, change, restart and delete a group with a health check."""
    page, ready = desk.open("--edit"), WORK / "site/health"
    desk.host.write(ready, "")
    desk.host.spawn(f"exec {sys.executable} -m http.server -b 127.0.0.1 -d {ready.parent} 8080")
    create_shop(desk, page)
    edit(page, "shop", "Edit shop.service", check_interval_s="1", check_failures="100")
    confirm(page, "check_interval_s = 1")
    edit(page, "shop", "Add a resource", _name="cache", kind="command", _others="command=sleep 1d")
    confirm(page, "shop.cache command = sleep 1d")
    edit(page, "shop", "Restart shop")
    confirm(page, "shop restarts on b")
    page.shows("#tasks", "Restart shop. Done")
    desk.qctl("group move shop a")
    page.click(control("Details: shop"))
    page.shows("#why", "The online shop", f"{CHECK} every 1 s", "sleep 1d", "online on a")
    page.shows("#why", "% available", "1 planned move")
    picture(page, "group")
    ready.unlink()
    page.shows("#why .resources .warn", "service")
    page.press("Escape")
    page.shows("#verdict.warn", "the health check of service is failing")
    page.shows("#problem-list", "404")
    ready.touch()
    page.shows("#verdict.good")
    edit(page, "shop", "Edit shop", description=MARKUP)
    confirm(page, MARKUP)
    for name in "shop.cache", "shop":
        edit(page, "shop", f"Edit {name}")
        page.click("#editor .apart")
        confirm(page, f"{name} stops")
    until("shop to be gone", lambda: not page.texts(row("shop")))
    page.close()


@scene()
def instances_and_labels(desk: Desk, _: Page) -> None:
    """Instances fold into their group's row, and menus offer nodes, labels and groups."""
    script = f"test -e {WORK}/broken-$QCTL_INSTANCE && exit 3; exec sleep infinity"
    desk.qctl("node set a labels=rack:r1")
    desk.qctl("group create api --instances 3 -- sleep infinity")
    desk.qctl(f"group create proxy --instances all -- sh -c '{script}'")
    desk.qctl("resource set proxy.service restart=never")
    page = desk.open("--edit")
    page.shows('#machine-list [data-key="a"]', "rack:r1")
    page.shows("#totals", "6 of 6 groups online")
    page.shows(f"{row('proxy')}.good", "online on 3 of 3 nodes")
    assert page.texts("#group-count") == ["6"] and not page.texts("#group-list li li")
    fates = (f"{group} continues on b and c" for group in ("api", "proxy"))
    assert "stops" not in page.shows('.good[data-key="node-fails/a"]', *fates)
    page.click(control("3 instances of api"))
    page.shows(row("api@2"), "online on")

    (WORK / "broken-c").touch()
    desk.qctl("group restart proxy@c || [ $? = 36 ]")
    page.shows("#problem-list .warn", "proxy@c has failed")
    page.shows(f"{row('proxy')}.warn .warn", "proxy@c", "failed")

    edit(page, "web", "Edit web")
    assert page.texts('[aria-label="Pick: Needs on its machine"]')[0].split() == ["Pick", "proxy"]
    for name in "b", "rack:r1", "a":
        page.choose("#edit-prefer + select", name)
    page.click("#editor .primary")
    page.shows("#action-plan", "prefer = b,rack:r1 (was a)")
    assert len(page.texts(".differences li")) == 1, "an untouched menu has changed something"
    page.close()
    desk.host.sh("qctl group delete api --yes; qctl group delete proxy --yes")
    desk.qctl("node set a labels=")


@scene()
def failing_command(desk: Desk, without_edit: Page) -> None:
    """Only a console with --edit shows the output of a failed command, and can repair it."""

    def failed_since() -> list[object]:
        until("app to fail", lambda: desk.cluster.group("app").get("state") == "failed")
        of_app = (one for one in desk.host.status()["conditions"] if one["subject"] == "app")
        return [one["since"] for one in of_app if one["kind"] == "group-down"]

    page, script = desk.open("--edit"), "sleep 0.3; cat /missing/app.conf || exit 1"
    desk.qctl(f"group create app --only b -- sh -c '{script}' || [ $? = 36 ]")
    failed_since()
    shows_verdict_of_status(desk, page, "down", "app has failed")
    page.click("#problem-list .bad button")
    (output,) = desk.host.json("status")["output"]
    page.shows('#why [data-key="Output"]', "/missing/app.conf: No such file", output["rest"])
    page.press("Escape")

    without_edit.click("#problem-list .bad button")
    without_edit.shows('#why [data-key="Output"]', "only root sees it", "qctl why app")
    assert without_edit.value(probes.READ_OUTPUT) == 403
    without_edit.press("Escape")

    first = failed_since()
    desk.qctl("resource clear app.service || [ $? = 36 ]")
    assert failed_since() == first, "a start that fails has ended the outage"

    page.click(control("Stop app"))
    page.shows("#action-plan", "app stays stopped until it is started; app stops on b")
    page.press("Escape")
    edit(page, "app", "Edit app.service", command="sleep infinity")
    assert "failed" not in page.shows("#action-plan", "app starts on b")
    confirm(page, "app starts on b")
    page.shows(f"{row('app')}.good", "online on b")
    edit(page, "app", "Edit app")
    page.click("#editor .apart")
    assert "--if" not in page.shows("#action-plan", "app stops on b")
    confirm(page, "app stops on b")
    page.close()
