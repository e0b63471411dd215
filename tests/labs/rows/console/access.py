"""Who may see and do what."""

import json
from shlex import quote

from matrix.browser import Page
from matrix.checks import until
from rows.console import probes
from rows.console.desk import HEALTHY, MARKUP, Desk, confirm, control, edit, row, scene


@scene()
def used_link(desk: Desk, _: Page) -> None:
    """A link that was used shows neither the cluster nor a form."""
    page = Page(desk.browser, desk.link)
    page.shows("#login", "was already used")
    assert not page.texts("#page, #login-form")
    page.close()


@scene()
def read_only(desk: Desk, _: Page) -> None:
    """A viewer gets no button that changes anything, and needs a new link after logging out."""
    page = desk.open("--read-only")
    page.shows("#who", "read-only")
    page.shows(row("web"), "online")
    assert set(page.texts("#group-list button")) == {"Details"}
    page.click("#logout")
    page.shows("#login", "needs a new link")
    page.close()


@scene()
def token(desk: Desk, _: Page) -> None:
    """Over HTTPS, a page has the rights of its token, and empties when that is revoked."""

    def log_in(grant: str) -> None:
        page.shows("#login-form")
        page.type(desk.host.json(f"access grant {grant}")["token"])
        page.press("Enter")

    desk.qctl("access open")
    until("HTTPS", lambda: desk.host.sh(f"ss -Htln src {desk.host.address}:3345"))
    page = Page(desk.browser, f"https://{desk.host.address}:3345/")
    log_in("anna --may operate --group mail")
    page.shows("#who", "may operate mail")
    page.shows(row("mail"), "Move")
    assert page.texts(f"{row('web')} button") == ["Details"]
    assert "Pause" not in page.texts("#machines button") and not page.texts("#create")
    assert page.value(probes.STOP_WEB) == 403
    desk.qctl("access revoke anna")
    page.shows("#login-form")
    assert not page.texts("#page, dialog")
    log_in("boss --may administer")
    edit(page, "mail", "Edit mail", prefer="c,b")
    confirm(page, "prefer = c,b (was c)")
    page.close()
    desk.qctl("access close")


@scene()
def password(desk: Desk, _: Page) -> None:
    """A group's details show its address and its copies, but no password."""
    page = desk.open(script=probes.ADDRESS_AND_COPY)
    page.shows("#verdict.good", HEALTHY)
    page.choose("#search", "192.0.2.50")
    page.shows("#group-count", "1 of 4")
    page.click(control("Details: web"))
    text = page.shows("#why", "192.0.2.50/24", "copy on c: catching up")
    assert "hunter" not in text and "Edit" not in text, text
    page.close()


@scene()
def markup(desk: Desk, page: Page) -> None:
    """Markup in a reason or in any name stays text."""
    assert desk.host.attempt(f"qctl group create {quote(MARKUP)} -- sleep infinity").returncode == 1
    desk.qctl(f"group stop mail --reason {quote(MARKUP)}")
    page.shows("#event-list", MARKUP)
    renamed = desk.open(script=f"const MARKUP = {json.dumps(MARKUP)};{probes.RENAME}")
    for part in "h1 #failure-list #machine-list #disks #group-list #event-list #source".split():
        renamed.shows(part, MARKUP)
    renamed.click("#group-list button")
    renamed.shows("#why .resources", MARKUP)
    for one in page, renamed:
        assert one.value("document.querySelectorAll('body script, img').length") == 0
    assert not desk.browser.complaints, desk.browser.complaints
    # Even a mistake in the page could not parse text as markup.
    mistake = "try { document.body.innerHTML = '<b></b>' } catch (error) { error.name }"
    assert renamed.value(mistake) == "TypeError"
    renamed.close()
    desk.browser.complaints.clear()
    desk.qctl("group start mail")
