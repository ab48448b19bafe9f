"""The page of an endpoint, with requests through a real ingress."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

import orch
from orch.model.serving.endpoints import token_digest
from tests.support.chromium import Page
from tests.support.secured import Secured
from tests.support.serving import PROGRAM, local_ingresses, status_of
from tests.support.ui_steps import JOURNEY, purge, sign_in

pytestmark = JOURNEY


def serve(api: Secured, directory: Path) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    task = {"working_dir": directory, "cpu": 50, "memory": 100, "network": "host", "datacenters": ["dc1"]}
    endpoint = {"name": "chat", "replicas": "0..2", "idle_timeout": "2s", "check": "/health?a=1&b=2"}
    orch.serve(shutil.copy(PROGRAM, directory), cluster=cluster, wait=False, **task, **endpoint)


async def test_the_curl_line_wakes_a_sleeping_endpoint_and_the_page_plots_the_requests(
    page: Page, api: Secured, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("orch.server.serving.ingress_keeper.RETRY_SECONDS", 0.5)
    async with local_ingresses(api.cluster):
        with socket.create_server(("127.0.0.1", int(api.cluster.server.settings["ingress.port"]))):
            await asyncio.to_thread(serve, api, tmp_path)
            await sign_in(page, api.root, "jobs/chat@default")
            await page.see("server 1 has no ingress", "no response since", "since its last restart")
        await page.open("jobs?search=chat")
        await page.see("sleeping", row="chat")
        await page.click("chat")
        await page.see("The endpoint is sleeping", "orch endpoint token -namespace default chat")
        assert not await page.evaluate("document.querySelectorAll('.callout.bad, .callout.warn').length")

        await api.ok("PUT", "/v1/endpoint/chat/token/laptop", {"Digest": token_digest("secret")})
        line = await page.evaluate("document.querySelector('[aria-label=\"Example request\"]').textContent")
        names = {"PATH": os.environ["PATH"], "TOKEN": "secret"}
        assert b'"NOMAD_JOB_ID": "chat"' in await asyncio.to_thread(
            subprocess.check_output, line, shell=True, env=names
        )
        (url,) = (await api.ok("GET", "/v1/endpoint/chat"))["URLs"]
        for path, status in (("/", 200), ("/read?/missing", 502)):
            assert await asyncio.to_thread(status_of, url + path, "secret") == status
        await page.see(url, "Requests per 10s, 3 since", "Errors per 10s, 1 since", "p99")
        assert await page.evaluate("document.querySelectorAll('.chart canvas').length") == 4
        await page.audit("endpoint")
        async with page.on_a_phone():
            await page.see(line)
        await purge(page, api, "chat")
