"""The browser's part of `console-hosts-lab`.

Usage: hosts_page.py WORK [PICTURES]     WORK has `qctl`, and `take-power`, which switches a off.
"""

import json
import subprocess
import sys
from pathlib import Path

from browser import Browser, Page

SHOP = '#group-list [data-key="shop"]'
DB = '#group-list [data-key="db"]'


def save_picture(page: Page, name: str) -> None:
    for folder in sys.argv[2:]:
        page.picture(Path(folder, f"{name}.png"))


def check_healthy_cluster(page: Page) -> None:
    page.shows("#source", "Answered by a")
    page.shows("#verdict.good", "Healthy.", "2 of 2 groups online", "3 of 3 machines up")
    page.shows('#machine-list .good[data-key="witness:pi"]', "witness with a vote")
    page.shows(f"{SHOP}.good", "10.0.0.50", "shop.service", "online on a")
    page.shows(f"{DB}.good", "copy on a: current, primary", "copy on b: current")
    page.shows('[data-key="node-fails/a"]', "db and shop start on b")
    save_picture(page, "hosts")
    page.click('[aria-label="Details: shop"]')
    page.shows("#why", "10.0.0.50/24", "shop.service", "If a fails, it starts on b")
    page.press("Escape")


def check_planned_moves(page: Page) -> None:
    for old, new in ("ab", "ba"):
        page.shows("#verdict.good")
        page.click('[aria-label="Move db"]')
        page.shows("#action-plan", f"db moves from {old} to {new}")
        page.click("#action-confirm")
        page.shows("#action-progress", f"Done: db is online on {new}")
        page.press("Escape")
        page.shows(f"{DB}.good", f"copy on {new}: current, primary", f"copy on {old}: current")


def check_failover(page: Page, work: Path) -> None:
    page.shows("#verdict.good")
    subprocess.run([work / "take-power"], check=True)
    page.shows("#source", "Answered by b")
    page.shows("#verdict.warn", "Degraded: a is offline", "2 of 2 groups online")
    for group in (SHOP, DB):
        page.shows(group, "online on b", "a was lost")
    page.shows(DB, "copy on b: current, primary")
    page.shows("#problem-list h3", "a is offline")
    page.shows('.warn[data-key="node-fails/b"]', "db and shop stop", "no quorum")
    save_picture(page, "hosts-failover")


def main() -> None:
    work = Path(sys.argv[1])
    command = [str(work / "qctl"), "--json", "--ssh=root@10.0.0.1", "console"]
    console = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert console.stdout
    browser = Browser(work / "profile")
    try:
        page = Page(browser, json.loads(console.stdout.readline())["link"])
        check_healthy_cluster(page)
        check_planned_moves(page)
        check_failover(page, work)
        assert not browser.complaints, browser.complaints
        print("ok")
    finally:
        for process in (console, browser.process):
            process.terminate()
            process.wait()


if __name__ == "__main__":
    main()
