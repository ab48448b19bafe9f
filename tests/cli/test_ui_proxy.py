"""`orch ui` with a context, against a server that has ACLs and requires client certificates."""

from __future__ import annotations

import base64
import json
import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import aiohttp
import pytest
from yarl import URL

from orch.common.platform import certificates
from orch.sdk.client.contexts import Context, Contexts
from orch.sdk.client.settings import Settings, resolve
from orch.sdk.client.sync_client import Client
from tests.support.chromium import BINARY, chromium
from tests.support.cli import Run, use_terminal
from tests.support.manual.shell import cluster_shell
from tests.support.secured import job_of, shell_task
from tests.support.wait import TIMEOUT, wait_until


class Site(NamedTuple):
    """`environment` selects a context in the namespace `vision`, where the job `web` has the allocation `alloc`."""

    client: Client
    environment: dict[str, str]
    alloc: str


class Started(NamedTuple):
    """The printed link, and the URL that the browser was started with."""

    link: URL
    opened: str

    @property
    def key(self) -> str:
        return self.link.query["ott"]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    directory = tmp_path_factory.mktemp("proxy")
    ca = certificates.new_ca("test", 1)
    pair = certificates.new_client(ca, "global", 1)
    key = certificates.new_key()
    server = certificates.issue(ca, certificates.public_key_of(key), ["server.test"], 1, is_server=True)
    options = {"acl_enabled": "1", "tls.http": "1", "tls.verify_https_client": "1"}
    for name, text in {"ca": ca.certificate, "cert": server, "key": key}.items():
        (directory / name).write_text(text)
        options[f"tls.{name}_file"] = str(directory / name)
    environment = {"XDG_CONFIG_HOME": str(directory), "ORCH_CONTEXT": "vision"}
    contexts = Contexts(environment)
    with cluster_shell(directory, server_options=options) as shell:
        address = shell.cluster.address.replace("http:", "https:")
        files = {"ca": ca.certificate, "cert": pair.certificate, "key": pair.key}
        context = Context(address=address, namespace="vision", server_name="server.test", **files)
        contexts.save("vision", context)
        client = resolve(Settings(), environment).client()
        client.token = client.put("/v1/acl/bootstrap", {}).data["SecretID"]
        contexts.save("vision", replace(context, token=client.token))
        client.put("/v1/namespace", {"Name": "vision"})
        client.put("/v1/jobs", {"Job": job_of("web", shell_task("echo started; exec sleep 600"), Namespace="vision")})
        (alloc,) = wait_until(
            lambda: [one for one in client.get("/v1/allocations").data if one["ClientStatus"] == "running"]
        )
        yield Site(client, environment, alloc["ID"])


@contextmanager
def orch_ui(site: Site, directory: Path) -> Iterator[Started]:
    """`orch ui web` on a terminal, until Ctrl-C."""
    browser, opened = directory / "browser", directory / "opened"
    browser.write_text(f'#!/bin/sh\nprintf %s "$1" > {opened}.new; mv {opened}.new {opened}\n')
    browser.chmod(0o755)
    environment = {**site.environment, "PATH": os.environ["PATH"], "BROWSER": str(browser), "TMPDIR": str(directory)}
    screen, terminal = pty.openpty()
    command = ["env", "--default-signal=INT", Path(sys.executable).with_name("orch"), "ui", "web"]
    with (
        subprocess.Popen(command, env=environment, stdout=terminal, stderr=terminal) as process,
        open(screen) as output,
    ):
        os.close(terminal)
        try:
            line = output.readline()
            assert line.startswith("URL for web UI: "), line
            wait_until(opened.exists, "the browser to start")
            yield Started(URL(line.split()[-1]), opened.read_text())
            process.send_signal(signal.SIGINT)
            assert process.wait(TIMEOUT) == 0
        finally:
            process.kill()
    assert not list(directory.glob("orch-ui-*"))


@pytest.fixture(scope="module")
def started(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Started]:
    with orch_ui(site, tmp_path_factory.mktemp("browser")) as found:
        yield found


def test_the_key_is_in_no_argument(started: Started) -> None:
    assert (started.link.host, started.link.path) == ("127.0.0.1", "/ui/jobs/web@vision")
    assert started.key not in started.opened
    file = Path(URL(started.opened).path)
    assert started.key in file.read_text()
    assert file.parent.stat().st_mode & 0o077 == 0


async def test_only_the_uis_own_page_with_the_key_reaches_the_api(site: Site, started: Started) -> None:
    own = {"X-Nomad-Token": started.key}
    async with aiohttp.ClientSession() as session:

        async def fetch(path: str, headers: dict[str, str], body: object = None) -> tuple[int, str]:
            url = URL(f"{started.link.origin()}{path}", encoded=True)
            async with session.request("POST" if body else "GET", url, headers=headers, json=body) as response:
                assert "Access-Control-Allow-Origin" not in response.headers
                return response.status, await response.text()

        assert (await fetch("/v1/var/a?namespace=vision", own, {"Items": {"k": "v"}}))[0] == 200
        assert json.loads((await fetch("/v1/var/a?namespace=vision", own))[1])["Items"] == {"k": "v"}
        for headers in (
            {},
            {"X-Nomad-Token": site.client.token},
            {"X-Nomad-Token": "é"},
            {**own, "Origin": "http://127.0.0.1:9"},
            {**own, "Sec-Fetch-Site": "same-site"},
            {**own, "Host": f"rebound.example:{started.link.port}"},
        ):
            assert (await fetch("/v1/status/leader", headers))[0] == 403, headers
        for path in ("/ui/../v1/status/leader", "/ui/files/../../v1/status/leader", "/ui/files/%2e%2e/x.js"):
            assert await fetch(path, {}) == await fetch("/ui/", {})
        exchange = "/v1/acl/token/onetime/exchange"
        for body in ({"OneTimeSecretID": "guess"}, ["OneTimeSecretID"]):
            assert (await fetch(exchange, {}, body))[0] == 403
        status, text = await fetch(exchange, {}, {"OneTimeSecretID": started.key})
        assert (status, site.client.token in text) == (200, False)


async def test_a_terminal_needs_the_key(site: Site, started: Started) -> None:
    path = f"/v1/client/allocation/{site.alloc}/exec"
    params = {"task": "t", "ws_handshake": "true", "command": '["/bin/echo", "inside"]', "namespace": "vision"}
    async with aiohttp.ClientSession(started.link.origin()) as session:

        async def output(token: str, origin: str | None = None) -> bytes:
            async with session.ws_connect(path, params=params, origin=origin) as socket:
                await socket.send_json({"version": 1, "auth_token": token})
                text = b""
                async for message in socket:
                    text += base64.b64decode((message.json().get("stdout") or {}).get("data") or "")
                    if message.json().get("exited"):
                        break
                return text

        assert await output(started.key) == b"inside\n"
        assert await output("") == b""
        with pytest.raises(aiohttp.WSServerHandshakeError):
            await output(started.key, "http://127.0.0.1:9")


def test_earlier_uses_get_the_servers_address(site: Site, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ORCH_ADDR")
    for name, value in site.environment.items():
        monkeypatch.setenv(name, value)
    opened: list[str] = []
    monkeypatch.setattr("webbrowser.open", lambda url: opened.append(url) or True)
    assert run("ui").code == 0
    use_terminal(monkeypatch)
    assert run("ui", "-proxy=false").code == run("ui", "-authenticate").code == 0
    assert [re.sub("=.*", "=", url).removeprefix(site.client.address) for url in opened] == ["", "", "?ott="]
    assert run("ui", "-show-url", "/ui/queue").out == f"URL for web UI: {site.client.address}/ui/queue\n"
    assert "Permission denied" in run("ui", "-proxy", "-token", "revoked").err
    monkeypatch.setenv("NOMAD_CLI_SHOW_HINTS", "true")
    assert "`orch ui /ui/jobs/web@vision`" in run("job", "status", "web").err


@pytest.mark.parametrize(
    ("words", "page"),
    [
        ("/ui/jobs/run", "jobs/run?ott="),
        ("/ui/jobs/web/versions", "jobs/web@vision/versions?ott="),
        ("/ui/jobs/web?tail=a@b", "jobs/web@vision?tail=a@b&ott="),
        ("/ui/jobs/web@other", "jobs/web@other?ott="),
        ("-region global /ui/queue", "queue?region=global&ott="),
        ("-region global", "?region=global&ott="),
        ("/ui/evaluations?currentEval=1", "evaluations?currentEval=1&ott="),
    ],
)
def test_the_link_has_the_commands_namespace_and_region(
    site: Site, run: Run, monkeypatch: pytest.MonkeyPatch, words: str, page: str
) -> None:
    monkeypatch.delenv("ORCH_ADDR")
    for name, value in site.environment.items():
        monkeypatch.setenv(name, value)

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("orch.cli.commands.ui.opened", interrupt)
    for flags in (("-proxy",), ("-authenticate", "-show-url")):
        assert f"/ui/{page}" in run("ui", *flags, *words.split()).out, flags


@pytest.mark.slow
@pytest.mark.extended
@pytest.mark.skipif(not BINARY, reason="Chromium is not installed")
async def test_a_browser_without_certificates_is_signed_in(site: Site, started: Started, tmp_path: Path) -> None:
    async with chromium(tmp_path) as browser, browser.page(str(started.link.origin())) as page:
        await page.open(started.opened)
        await page.see("web", "Bootstrap Token", "running")
        await page.audit("proxy")
        assert started.key not in await page.evaluate("location.href")
        assert site.client.token not in await page.evaluate("JSON.stringify([sessionStorage, localStorage])")
        await page.open(f"allocations/{site.alloc}")
        await page.see("started")
        await page.open(page.address + await page.wait("control('Terminal')?.getAttribute('href')"))
        await page.click("Connect")
        await page.see("Connected.")
        await page.press(*"echo live-$((6*7))", "Enter")
        await page.see("live-42")
