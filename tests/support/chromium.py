"""Drives a headless Chromium over the DevTools protocol. Every step waits for a condition in the page.

With `ORCH_UI_SCREENSHOTS=DIRECTORY`, `Page.audit` also saves a screenshot in each theme, also at phone width.
"""

from __future__ import annotations

import asyncio
import base64
import gzip
import itertools
import json
import os
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import aiohttp

from tests.support.cluster import until

BINARY: Final = shutil.which("chromium") or shutil.which("google-chrome") or ""
FLAGS: Final = (
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--remote-debugging-port=0",
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
)  # fmt: skip
TIMEOUT: Final = 90.0
AXE: Final = Path(__file__).with_name("vendor") / "axe.min.js.gz"
KEY_CODES: Final = {"Enter": 13, "Escape": 27, "Tab": 9, "ArrowRight": 39, "ArrowDown": 40}
CONTROL: Final = 2
HELPERS: Final = """
const scope = () => document.querySelector("dialog[open]") ?? document.body;
const words = (element) => element.innerText.replace(/\\s+/g, " ").trim();
const rows = (text) => text ? [...scope().querySelectorAll("tr")].filter((tr) => words(tr).includes(text)) : [scope()];
const control = (label, row) => rows(row)
  .flatMap((parent) => [...parent.querySelectorAll("a, button, summary")])
  .filter((one) => (one.ariaLabel ?? one.querySelector("title")?.textContent ?? words(one)) === label)
  .sort((a, b) => Boolean(a.closest(".side")) - Boolean(b.closest(".side")))[0];
const field = (name) => scope().querySelector(`[name="${name}"]`);
"""
"""Functions for expressions. While a dialog is open, they see only the dialog. `row` is text in a table row."""


class ProtocolError(Exception):
    """Chromium rejected a command, for example because the page was navigating."""


class Browser:
    """The DevTools connection."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._ids = itertools.count(1)
        self._replies: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self.listeners: dict[str, Callable[[str, dict[str, Any]], None]] = {}

    async def listen(self) -> None:
        async for message in self._socket:
            data = message.json()
            if "id" not in data:
                self.listeners.get(data.get("sessionId"), lambda *_: None)(data["method"], data["params"])
            elif not (reply := self._replies.pop(data["id"])).done():
                reply.set_result(data)

    async def send(self, method: str, session: str = "", /, **params: Any) -> Any:
        number = next(self._ids)
        reply = self._replies[number] = asyncio.get_running_loop().create_future()
        target = {"sessionId": session} if session else {}
        await self._socket.send_json({"id": number, "method": method, "params": params, **target})
        data = await asyncio.wait_for(reply, TIMEOUT)
        if "error" in data:
            raise ProtocolError(f"{method}: {data['error']}")
        return data["result"]

    async def tab(self, address: str, context: str) -> Page:
        target = await self.send("Target.createTarget", url="about:blank", browserContextId=context, newWindow=True)
        attached = await self.send("Target.attachToTarget", targetId=target["targetId"], flatten=True)
        page = Page(self, attached["sessionId"], address, context)
        for domain in ("Runtime", "Log", "Page"):
            await page.send(f"{domain}.enable")
        await page.send("Emulation.setFocusEmulationEnabled", enabled=True)
        await page.resize(1280, 800)
        return page

    @asynccontextmanager
    async def page(self, address: str) -> AsyncIterator[Page]:
        """A tab with empty storage. Fails at the end if the page logged an error that was not expected."""
        context = (await self.send("Target.createBrowserContext"))["browserContextId"]
        try:
            page = await self.tab(address, context)
            yield page
            assert not page.unexpected_errors(), page.unexpected_errors()
        finally:
            await self.send("Target.disposeBrowserContext", browserContextId=context)


class Page:
    """A tab. `expected` lists parts of the console errors that the test causes on purpose."""

    def __init__(self, browser: Browser, session: str, address: str, context: str) -> None:
        self.browser, self.address, self.context = browser, address, context
        self.session = session
        self._errors: list[str] = []
        self.expected: list[str] = []
        browser.listeners[session] = self._record

    def _record(self, method: str, params: dict[str, Any]) -> None:
        if method == "Runtime.exceptionThrown":
            self._errors.append(json.dumps(params["exceptionDetails"]))
        elif method == "Runtime.consoleAPICalled" and params["type"] in ("error", "assert"):
            self._errors.append(str([one.get("description", one.get("value")) for one in params["args"]]))
        elif method == "Log.entryAdded" and params["entry"]["level"] == "error":  # failed requests and CSP violations
            self._errors.append(f"{params['entry']['text']} {params['entry'].get('url', '')}")

    def unexpected_errors(self) -> list[str]:
        return [error for error in self._errors if not any(part in error for part in self.expected)]

    async def send(self, method: str, **params: Any) -> Any:
        return await self.browser.send(method, self.session, **params)

    async def evaluate(self, expression: str) -> Any:
        code = f"(async () => {{ {HELPERS}; return ({expression}); }})()"
        reply = await self.send("Runtime.evaluate", expression=code, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in reply:
            raise ProtocolError(
                f"{expression}: {reply['exceptionDetails']['text']} {reply['result'].get('description', '')}"
            )
        return reply["result"].get("value")

    async def wait(self, expression: str, pause: float = 0.05) -> Any:
        """The expression's value, once it is truthy."""
        deadline = asyncio.get_running_loop().time() + TIMEOUT
        while asyncio.get_running_loop().time() < deadline:
            with suppress(ProtocolError):
                if value := await self.evaluate(expression):
                    return value
            await asyncio.sleep(pause)
        text = await self.evaluate("location.href + '\\n' + document.body.innerText")
        raise AssertionError(f"timed out: {expression}\nconsole: {self._errors[-5:]}\n{text[-3000:]}")

    async def open(self, path: str) -> None:
        """Load a path below /ui/, or a whole URL."""
        await self.evaluate("window.isOldDocument = true")
        await self.send("Page.navigate", url=path if urlsplit(path).scheme else f"{self.address}/ui/{path}")
        await self.wait("!window.isOldDocument && document.readyState === 'complete'")

    async def leave(self) -> None:
        """Call before deleting what the page shows, or its next poll would log a 404."""
        await self.open("about:blank")

    async def see(self, *strings: str, row: str = "") -> None:
        await self.wait(
            f"rows({json.dumps(row)}).some((one) => {json.dumps(strings)}.every((t) => words(one).includes(t)))"
        )

    async def see_no(self, text: str) -> None:
        await self.wait(f"!words(document.body).includes({json.dumps(text)})")

    async def click(self, label: str, row: str = "") -> None:
        """Click a link or button once it is enabled. One step finds and clicks it, so no redraw intervenes."""
        await self.wait(
            f"((one) => one && !one.disabled && !one.ariaDisabled && (one.focus(), one.dispatchEvent("
            f"new MouseEvent('click', {{ bubbles: true, cancelable: true }})), true))"
            f"(control({json.dumps(label)}, {json.dumps(row)}))"
        )

    async def confirm(self, label: str, *effect: str) -> None:
        """Check the effect that the open dialog states, submit the dialog, and wait until it has closed."""
        await self.wait("document.querySelector('dialog[open]') !== null")
        await self.see(*effect)
        await self.click(label)
        await self.wait("!document.querySelector('dialog')")

    async def is_denied(self, label: str, reason: str, row: str = "") -> None:
        found = f"control({json.dumps(label)}, {json.dumps(row)})"
        await self.wait(f"{found}?.ariaDisabled && {found}.title.includes({json.dumps(reason)})")

    async def fill(self, name: str, value: str) -> None:
        """Set an input, text area or menu."""
        await self.wait(
            f"((one, value) => one && (one.focus(), one.value = value, one.value === value) && ['input', 'change']"
            f".every((type) => one.dispatchEvent(new Event(type, {{ bubbles: true }}))))"
            f"(field({json.dumps(name)}), {json.dumps(value)})"
        )

    async def press(self, *keys: str, modifiers: int = 0) -> None:
        for key in keys:
            text = "" if modifiers else {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
            code = KEY_CODES.get(key) or (ord(key.upper()) if key.isalnum() else 0)
            event = {"key": key, "windowsVirtualKeyCode": code, "modifiers": modifiers}
            await self.send("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
            await self.send("Input.dispatchKeyEvent", type="keyUp", **event)

    async def resize(self, width: int, height: int) -> None:
        await self.send(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False
        )

    @asynccontextmanager
    async def on_a_phone(self) -> AsyncIterator[None]:
        """Narrow the tab. Fails if the page is wider than the screen."""
        size = await self.evaluate("[innerWidth, innerHeight]")
        await self.resize(390, 800)
        await self.wait("document.documentElement.scrollWidth <= innerWidth")
        yield
        await self.resize(*size)

    async def screenshot(self, path: Path) -> None:
        size = (await self.send("Page.getLayoutMetrics"))["cssContentSize"]
        await self.evaluate("document.querySelector('.notice').style.opacity = 0")  # it would cover the page
        size["width"] = await self.evaluate("innerWidth")  # the capture has no scroll bar
        shot = await self.send("Page.captureScreenshot", captureBeyondViewport=True, clip={**size, "scale": 1})
        await self.evaluate("document.querySelector('.notice').style.opacity = ''")
        path.write_bytes(base64.b64decode(shot["data"]))

    async def audit(self, name: str) -> None:
        """Fail on a serious or critical axe finding: every rule in the light theme, and contrast in the dark theme."""
        await self.wait("!document.querySelector('[aria-busy]')")
        if not await self.evaluate("'axe' in window"):
            await self.send("Runtime.evaluate", expression=gzip.decompress(AXE.read_bytes()).decode())
        for theme, rules in (("dark", {"runOnly": ["color-contrast"]}), ("light", {})):
            await self.send("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
            options = json.dumps({"resultTypes": ["violations"], "preload": False, **rules})
            findings = (
                f"(await axe.run(document, {options})).violations.filter((one) => /serious|critical/.test(one.impact))"
                ".flatMap((one) => one.nodes.map((node) => `${one.id}: ${node.html} ${node.failureSummary}`))"
            )
            for _ in range(3):  # axe reads the page over several frames, and a live page can redraw between them
                if not (found := await self.evaluate(findings)):
                    break
            assert not found, f"{name} in the {theme} theme: {found}"
            if directory := os.environ.get("ORCH_UI_SCREENSHOTS"):
                await self.screenshot(Path(directory) / f"{name}.{theme}.png")
                async with self.on_a_phone():
                    await self.screenshot(Path(directory) / f"{name}.{theme}.phone.png")


def _without_netlink(directory: Path) -> dict[str, str]:
    """The environment that preloads `no_netlink.c`; empty without a C compiler."""
    if (compiler := shutil.which("cc")) is None:
        return {}
    directory.mkdir(exist_ok=True)
    library = directory / "no_netlink.so"
    source = Path(__file__).with_name("no_netlink.c")
    subprocess.run([compiler, "-std=gnu23", "-shared", "-fPIC", "-o", library, source], check=True)
    return {"LD_PRELOAD": str(library)}


@asynccontextmanager
async def chromium(profile: Path, *flags: str) -> AsyncIterator[Browser]:
    """Start Chromium with a new profile directory. The `flags` override those of `FLAGS`."""
    process = await asyncio.create_subprocess_exec(
        BINARY, *FLAGS, *flags, f"--user-data-dir={profile}", "about:blank",
        env={**os.environ, **_without_netlink(profile)},
        stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL, start_new_session=True,
    )  # fmt: skip
    try:
        announced = profile / "DevToolsActivePort"
        await until(lambda: announced.exists() and "/devtools/" in announced.read_text(), TIMEOUT)
        port, path = announced.read_text().split()
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(f"ws://127.0.0.1:{port}{path}", max_msg_size=0) as socket,
        ):
            browser = Browser(socket)
            listening = asyncio.create_task(browser.listen())
            try:
                yield browser
            finally:
                listening.cancel()
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
