"""The pages of runs: running, failed and finished, a map in progress, and the list."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

import orch
from tests.support.chromium import Page
from tests.support.cluster import until
from tests.support.nvml import FakeNvml
from tests.support.projects import git
from tests.support.secured import Secured
from tests.support.ui_steps import JOURNEY, cells, downloaded, purge, sign_in

pytestmark = JOURNEY
TRAIN = """
import os, pathlib, sys, time
weights = b"w" * (60 << 20)
pathlib.Path("out").mkdir()
pathlib.Path("out/<i>metrics.json").write_text('{"loss": 0.25}')
pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR"], "model.pt").write_bytes(weights[:3 << 20])
for step in range(15):
    print(f"step {step} <b>loss</b> {1 / (step + 1):.3f}")
while not pathlib.Path(os.environ["NOMAD_ALLOC_DIR"], "gate").exists():
    time.sleep(0.05)
if "--fail" in sys.argv:
    raise RuntimeError("the loss is <i>nan</i>")
"""


async def open_gate(api: Secured, job_id: str) -> None:
    alloc = await api.alloc(job_id)
    [directory] = api.cluster.folder.glob(f"*/*/{alloc.id}/alloc")
    (directory / "gate").touch()


async def start(api: Secured, directory: Path, *args: str, **settings: object) -> str:
    (directory / "train.py").write_text(TRAIN)
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    settings = {"cluster": cluster, "working_dir": directory, "cpu": 50, "memory": 256, "outputs": ["out"], **settings}
    return (await asyncio.to_thread(orch.run_script, directory / "train.py", *args, **settings)).id


async def test_a_run_leads_with_its_command_usage_log_and_files(
    page: Page, api: Secured, nvml: FakeNvml, tmp_path: Path
) -> None:
    for card in range(4):  # another journey leaves a card idle
        nvml.set(f"utilization.{card}", 87)
    (tmp_path / "train.py").touch()
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    commit = git(tmp_path, "rev-parse", "HEAD")[:8]
    job_id = await start(api, tmp_path, "--fail", "--note", "<b>a b</b>", name="lr=0.1", gpus=1)
    await sign_in(page, api.root, f"jobs/{job_id}@default")
    await page.see("train.py --fail --note '<b>a b</b>'", "lr=0.1", f"{commit} with uncommitted changes")
    await page.see("step 14 <b>loss</b>", "of 256 MiB reserved, peak", "87%", "of 1 GPU reserved", "of 141 GiB")
    await page.see("Queued", "Starting", "Running", "Lost")
    await page.audit("run-running")
    await open_gate(api, job_id)
    await page.see("RuntimeError: the loss is <i>nan</i>", "87% at peak", "3 MiB in 1 file")
    await page.wait("words(document.querySelector('.callout')) === 'RuntimeError: the loss is <i>nan</i> Logs'")
    assert await cells(page, "Outputs") == [["out/<i>metrics.json", "14 B", "Download"]]
    await page.see("To resume from a generation", "(default)")
    assert await downloaded(page, "out/<i>metrics.json") == '{"loss": 0.25}'
    await page.audit("run-failed")
    await page.open("")
    await page.see("Your recent runs", " cores")
    [recent] = (row for row in await cells(page, "Your recent runs") if job_id in row[0])
    assert (
        "train.py --fail" in recent[0] and recent[3:4] == ["1"] and recent[-1] == "RuntimeError: the loss is <i>nan</i>"
    )
    await page.wait("document.querySelector('.problems').textContent.includes('RuntimeError: the loss is')")
    await page.audit("overview-runs")
    await page.open("jobs?search=--note")
    await page.see("train.py --fail", f"commit {commit}-dirty", row=job_id)
    await purge(page, api, job_id)


@pytest.mark.extended
async def test_three_runs_of_one_script_differ_in_the_list(page: Page, api: Secured, tmp_path: Path) -> None:
    rates = ("0.1", "0.01", "0.001")
    job_ids = [await start(api, tmp_path, "--config", "configs/base.yaml", "--lr", rate) for rate in rates]
    await open_gate(api, job_ids[0])
    await until(lambda: api.state.job("default", job_ids[0]).status == "dead")
    await sign_in(page, api.root, f"jobs/{job_ids[0]}@default")
    await page.see("succeeded", "Outputs", "Checkpoint", "step 14")
    await page.audit("run-complete")
    await page.open("jobs")
    for job_id, rate in zip(job_ids, rates, strict=True):
        await page.see(f"--lr {rate}", row=job_id)
    await page.audit("runs")
    await purge(page, api, *job_ids)


@pytest.mark.extended
async def test_an_array_shows_its_items_and_their_files(page: Page, api: Secured, tmp_path: Path) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    settings = {"cluster": cluster, "working_dir": tmp_path, "cpu": 50, "memory": 256, "max_parallel": 1}
    script = "echo $ORCH_ARRAY_INDEX > out; exit $ORCH_ARRAY_INDEX"
    run = await asyncio.to_thread(orch.run_command, "sh", "-c", script, array="0-1", outputs=["out"], **settings)
    await until(lambda: api.state.job("default", run.id).status == "dead")
    await sign_in(page, api.root, f"jobs/{run.id}@default")
    await page.see("Items 2 of 2 ended, 1 failed", "1 item exit code 1", "out (item 1)", "item 1: exit code 1")
    assert await cells(page, "Outputs") == [[f"out (item {index})", "2 B", "Download"] for index in range(2)]
    assert await downloaded(page, "out (item 0)") == "0\n"
    await page.audit("array")
    await page.open("jobs")
    await page.see("1 successful", "1 failed", "of 2 items", row=run.id)
    await purge(page, api, run.id)


@pytest.mark.extended
async def test_a_kept_worker_is_idle_in_the_list_and_on_its_page(page: Page, api: Secured) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    kept = orch.function(abs, cluster=cluster, cpu=50, memory=128, keep_warm="1h")  # its worker ends with it
    call = await asyncio.to_thread(kept.submit, -1)
    await asyncio.to_thread(call.result, 60)
    await sign_in(page, api.root, "jobs")
    await page.see("idle", row=call.id)
    await page.click(call.id)
    await page.wait("document.querySelector('h1 .chip')?.innerText.includes('idle')")
    await purge(page, api, call.id)


@pytest.mark.extended
async def test_the_bar_of_a_map_fills_from_the_left(page: Page, api: Secured) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))

    @orch.function(cluster=cluster, cpu=50, memory="200MiB", reuse=True)
    def score(item: int) -> float:
        time.sleep(0.1 if item < 30 else 600)
        if item % 10 == 3:
            raise FileNotFoundError(f"shard-{item}.parquet")
        return 1 / (item % 5)

    handle = await asyncio.to_thread(score.map, range(100), max_parallel=1)
    await sign_in(page, api.root, f"jobs/{handle.id}@default")
    await page.see("items ZeroDivisionError: division by zero", "items FileNotFoundError: shard-3.parquet and the same")
    bar = "[...document.querySelectorAll('.progress .bar span')].map((part) => part.className).join()"
    await page.wait(f"{bar} === 'ok,bad,start,done'")
    await page.audit("map-running")
    await purge(page, api, handle.id)
