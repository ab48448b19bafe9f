"""The morning after a failed night: from a GPU error to the cause and the log, with a researcher's token."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from orch.common.integrations.webhooks import signature
from orch.core.state.workloads.job_history import saved_allocs
from orch.node import node_health
from tests.support.chromium import BINARY, Page, chromium
from tests.support.history import HistoryCluster, short_rounds, world_of  # noqa: F401
from tests.support.nvml import FakeNvml
from tests.support.wait import wait_until
from tests.support.webhook_receiver import Receiver, receiver  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not BINARY, reason="Chromium is not installed")]

TRAIN = """
import os, pathlib, sys, time

rank, attempt = os.environ["RANK"], os.environ["ORCH_GANG_ATTEMPT"]
print(f"rank {rank} trains in attempt {attempt}", flush=True)
while not pathlib.Path(os.environ["NOMAD_ALLOC_DIR"], "diverged").exists():
    time.sleep(0.05)
print(f"loss is NaN at step {6 * 7}", file=sys.stderr)
sys.exit(3)
"""
LAST_WORDS = "loss is NaN at step 42"
XID = "Xid 79: the GPU has fallen off the bus"

Alloc = dict[str, str]


class Person:
    """Runs the CLI with one token."""

    def __init__(self, world: HistoryCluster, token: str, directory: Path) -> None:
        self.token, self._directory = token, directory
        self._env = {"PATH": os.environ["PATH"], "ORCH_ADDR": world.address, "ORCH_TOKEN": token}
        self._env |= {"ORCH_NAMESPACE": "research", "NOMAD_CLI_SHOW_HINTS": "false"}

    def __call__(self, *words: str, code: int = 0) -> str:
        line = [Path(sys.executable).with_name("orch"), *words]
        done = subprocess.run(line, cwd=self._directory, env=self._env, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stderr if code else done.stdout


async def add_nodes(world: HistoryCluster) -> None:
    """Node nK has the GPU K."""
    for number in range(3):
        others = ",".join(f"GPU-{index}" for index in range(3) if index != number)
        options = {"nvidia.ignored_gpu_ids": others, "cpu_total_compute": "20000", "network_interface": "lo"}
        world.parts.start_node(f"n{number}", options=options)


def training(world: HistoryCluster, job: str, attempt: int) -> dict[int, Alloc]:
    """The allocations by rank, once both have printed their first line."""

    def find() -> dict[int, Alloc]:
        allocs = world.client.get(f"/v1/job/{job}/allocations", namespace="research").data
        logs = [(one, world.log(one["ID"])) for one in allocs if one["ClientStatus"] == "running"]
        found = {
            int(log.split(b" trains")[0][-1:]): one for one, log in logs if f"in attempt {attempt}".encode() in log
        }
        return found if len(found) == 2 else {}

    return wait_until(find, f"attempt {attempt}")


def lose_node(world: HistoryCluster, alloc: Alloc) -> None:
    name = alloc["NodeName"]
    world.parts.peers.remove(f"node-{name}")
    world.do(world.parts.nodes.pop(name).close(stop_tasks=True))
    shutil.rmtree(world.parts.folder / name)


async def follow_link(page: Page, token: str, link: str, bad: Alloc, failed: Alloc) -> None:
    await page.open(link)
    await page.fill("secret", token)
    await page.click("Sign in")
    await page.see("failed", "exited with code 3")
    await page.click("Logs", row=failed["ID"][:8])
    await page.see(LAST_WORDS)
    await page.open(link)
    await page.click(bad["ID"][:8])
    await page.see("quarantined", XID)


async def in_the_browser(world: HistoryCluster, person: Person, link: str, bad: Alloc, failed: Alloc) -> None:
    """Follow the link while the servers have the job, and again when only history has the job."""
    async with chromium(world.parts.folder / "chromium") as browser:
        for _ in range(2):
            async with browser.page(world.address) as page:
                page.expected.append("/v1/client/")  # the node's own figures and files are gone
                await follow_link(page, person.token, link, bad, failed)
            await asyncio.to_thread(world.collect, failed["JobID"], "research")


def test_a_webhooks_link_leads_to_the_cause_and_the_log(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    receiver: Receiver,  # noqa: F811
) -> None:
    nvml = FakeNvml(tmp_path / "nvml", 3).load(monkeypatch)
    monkeypatch.setattr(node_health, "GPU_PERIOD", 0.05)
    project = tmp_path / "project"
    project.mkdir()
    (project / "train.py").write_text(TRAIN)
    with world_of(tmp_path, {"acl_enabled": "1"}, nodes=0) as world:
        world.parts.server.settings["http_host"], world.parts.server.settings["http_port"] = world.address[7:].split(
            ":"
        )
        world.do(add_nodes(world))
        world.client.put("/v1/namespace/research", {"Name": "research"})
        operator = Person(world, world.token, project)
        researcher, stranger = (
            Person(world, world.client_with(name, f'namespace "{name}" {{ policy = "write" }}').token, project)
            for name in ("research", "default")
        )
        secret = operator("webhook", "apply", "-url", receiver.url, "team").split()[-1]

        flags = ("-nodes", "2", "-gpus", "1", "-memory", "200MiB", "-notify", "team:failed,complete,preempted")
        job = researcher("run", "-detach", *flags, "train.py").strip()
        bad = training(world, job, 1)[0]
        nvml.set(f"xid.{bad['NodeName'][1:]}", 79)
        moved = training(world, job, 2)
        assert bad["NodeName"] not in {one["NodeName"] for one in moved.values()}
        assert f"is quarantined: {XID}" in operator("node", "status", bad["NodeID"])
        assert not receiver.attempts, "a move is no failure"

        runner = world.parts.nodes[moved[1]["NodeName"]].client.runner(moved[1]["ID"])
        (runner.folders.root / "alloc/diverged").touch()
        [message] = wait_until(lambda: receiver.accepted)
        [(_, headers, body)] = receiver.attempts
        signed = signature(secret, headers["webhook-id"], int(headers["webhook-timestamp"]), body)
        assert headers["webhook-signature"] == signed
        assert (message["type"], message["data"]["job"], message["data"]["exit_code"]) == ("job.failed", job, 3)
        assert LAST_WORDS not in json.dumps(message)
        wait_until(lambda: len(saved_allocs(world.row(job))) == 4)
        for alloc in (bad, moved[1]):
            lose_node(world, alloc)

        def in_the_terminal() -> None:
            status = researcher("status", job)
            assert "exited with code 3" in status
            logs = researcher("job", "logs", job)
            assert LAST_WORDS in logs
            assert XID in researcher("alloc", "status", bad["ID"][:8])
            assert researcher("alloc", "logs", bad["ID"][:8]).endswith("rank 0 trains in attempt 1\n")
            assert "Permission denied" in stranger("job", "logs", job, code=1)

        in_the_terminal()
        asyncio.run(in_the_browser(world, researcher, message["data"]["url"], bad, moved[1]))
        in_the_terminal()
        assert len(receiver.attempts) == 1
