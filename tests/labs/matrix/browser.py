"""Chromium without a window, driven through its DevTools protocol on a pair of pipes."""

import base64
import json
import os
import select
import signal
import subprocess
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any

from matrix.checks import Failed, until
from matrix.lab import lab

PATIENCE_S = 60
PAUSE_S = 0.03
KEYS = {"Tab": 9, "Enter": 13, "Escape": 27, "/": 191}
FLAGS = """--headless --no-sandbox --disable-gpu --disable-quic --no-first-run --disable-sync
    --disable-background-networking --disable-component-update --disable-extensions
    --no-proxy-server --hide-scrollbars --remote-debugging-pipe""".split()


class Browser:
    """Needs the package chromium, and ends with the lab."""

    def __init__(self, profile: Path) -> None:
        # Chromium reads commands from descriptor 3, and responds on 4.
        start = ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null', "-"]
        only_loopback = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"
        words = [*start, *FLAGS, only_loopback, f"--user-data-dir={profile}", "about:blank"]
        self.process = subprocess.Popen(
            words, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, start_new_session=True
        )
        lab.cleanup.callback(os.killpg, self.process.pid, signal.SIGKILL)
        assert self.process.stdin and self.process.stdout
        self.commands, self.answers = self.process.stdin.fileno(), self.process.stdout.fileno()
        self.unread, self.number = b"", 0
        # Exceptions of pages, violations of the content policy, and dialogs that scripts opened.
        self.complaints: list[object] = []

    def call(self, method: str, session: str = "", **params: object) -> Any:
        self.number += 1
        command = {"id": self.number, "method": method, "params": params}
        command |= {"sessionId": session} if session else {}
        os.write(self.commands, json.dumps(command).encode() + b"\0")
        while (message := self.receive()).get("id") != self.number:
            event, details = message.get("method"), message.get("params", {})
            is_violation = event == "Log.entryAdded" and details["entry"]["source"] == "security"
            if is_violation or event in ("Runtime.exceptionThrown", "Page.javascriptDialogOpening"):
                self.complaints.append(details)
        if "error" in message:
            raise RuntimeError(f"{method}: {message['error']}")
        return message["result"]

    def receive(self) -> Any:
        while b"\0" not in self.unread:
            ready, _, _ = select.select([self.answers], [], [], PATIENCE_S)
            if not ready or not (more := os.read(self.answers, 1 << 20)):
                raise RuntimeError("Chromium does not answer")
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)


class Page:
    """One window. Unless it is given a context, it shares no storage with any other."""

    def __init__(self, browser: Browser, url: str, context: str = "", script: str = "") -> None:
        self.browser, call = browser, browser.call
        self.context = context or call("Target.createBrowserContext")["browserContextId"]
        window = {"url": "about:blank", "browserContextId": self.context, "newWindow": True}
        self.target = call("Target.createTarget", "", **window)["targetId"]
        attached = call("Target.attachToTarget", targetId=self.target, flatten=True)
        self.session = attached["sessionId"]
        for domain in ("Runtime", "Log", "Page"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        # A node makes its own certificate.
        self.call("Security.setIgnoreCertificateErrors", ignore=True)
        if script:
            self.call("Page.addScriptToEvaluateOnNewDocument", source=script)
        self.screen()
        self.call("Page.navigate", url=url)

    def call(self, method: str, **params: object) -> Any:
        return self.browser.call(method, self.session, **params)

    def close(self) -> None:
        self.browser.call("Target.closeTarget", targetId=self.target)

    def screen(self, width: int = 1360, height: int = 900, scheme: str = "light") -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self.call("Emulation.setDeviceMetricsOverride", **size)
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.call("Emulation.setEmulatedMedia", features=[feature])

    def value(self, expression: str, **options: bool) -> Any:
        options |= {"returnByValue": True, "awaitPromise": True}
        answer = self.call("Runtime.evaluate", expression=expression, **options)
        if "exceptionDetails" in answer:
            raise RuntimeError(f"{expression}: {answer['result'].get('description')}")
        return answer["result"].get("value")

    def texts(self, selector: str) -> list[str]:
        """The text of each visible element that matches."""
        found = f"[...document.querySelectorAll({json.dumps(selector)})]"
        visible = f"{found}.filter((one) => one.checkVisibility())"
        return list(self.value(f"{visible}.map((one) => one.innerText)"))

    def shows(self, selector: str, *words: str) -> str:
        """Waits until a visible element has all these words at once, and returns its text."""

        def matches() -> list[str]:
            return [text for text in self.texts(selector) if all(part in text for part in words)]

        try:
            return until(f"{selector} to show {words}", matches, PATIENCE_S, PAUSE_S)[0]
        except Failed as failure:
            shown = self.texts(f"#verdict, #login, dialog, {selector}")
            raise Failed(f"{failure}; the page has:\n{shown}") from None

    def click(self, selector: str) -> None:
        """Clicks an element as soon as it is enabled and nothing covers it."""
        # The hit test and the click are one task, because any response can move the element.
        script = f"""(() => {{
            const one = document.querySelector({json.dumps(selector)});
            if (!one || one.disabled) return false;
            one.scrollIntoView({{ block: 'nearest' }});
            const box = one.getBoundingClientRect();
            const hit = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
            if (!one.contains(hit)) return false;
            one.focus();
            one.click();
            return true;
        }})()"""
        what = f"a click on {selector}"
        until(what, lambda: self.value(script, userGesture=True), PATIENCE_S, PAUSE_S)

    def choose(self, selector: str, value: str) -> None:
        one = f"document.querySelector({json.dumps(selector)})"
        self.value(f"{one}.value = {json.dumps(value)}; {one}.dispatchEvent(new Event('input'))")

    def press(self, key: str) -> None:
        event = {"key": key, "windowsVirtualKeyCode": KEYS[key]}
        text = {"Enter": "\r", "/": "/"}.get(key, "")
        self.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
        self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    def type(self, text: str) -> None:
        self.call("Input.insertText", text=text)

    def picture(self, path: Path) -> None:
        self.value("scrollTo(0, 0)")
        kind = {"format": "webp", "quality": 80} if path.suffix == ".webp" else {}
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot", **kind)["data"]))
