"""Maps, gangs, quarantines, collected jobs and the editor's draft."""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path

import pytest

import orch
from orch.node.fs import spool
from orch.node.watchers.disk import gc
from tests.support.chromium import CONTROL, Browser, Page
from tests.support.cluster import until
from tests.support.history import HistoryCluster, batch, cli, keep_only_tails, world_of
from tests.support.secured import Secured, job_of, secured, shell_task
from tests.support.ui_steps import JOURNEY, NO_GPUS, run, sign_in
from tests.support.wait import wait_until

pytestmark = JOURNEY
TABS = "[...document.querySelectorAll('.tabs a')].map((tab) => tab.innerText)"


async def audit_both_widths(page: Page, name: str) -> None:
    await page.audit(name)
    async with page.on_a_phone():
        await page.audit(f"{name}-narrow")


async def test_a_map_shows_its_progress_and_groups_its_failures(page: Page, api: Secured) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))

    @orch.function(cluster=cluster, cpu=50, memory="200MiB")
    def score(item: int) -> int:
        if item in (0, 7):
            raise ValueError(f"<b>bad</b> item {item}")
        while item == 39 and not Path(os.environ["NOMAD_ALLOC_DIR"], "gate").exists():
            time.sleep(0.05)
        return item

    handle = await asyncio.to_thread(score.map, range(40), max_parallel=1)
    await sign_in(page, api.root, f"jobs/{handle.id}@default")
    await page.see("ValueError: <b>bad</b> item 0")
    await page.evaluate("document.querySelector('.failure summary').click()")
    await page.see("Traceback of item 0")
    [alloc] = await api.ok("GET", f"/v1/job/{handle.id}/allocations")
    [directory] = api.cluster.folder.glob(f"*/*/{alloc['ID']}/alloc")
    (directory / "gate").touch()
    await page.see("40 of 40 ended, 2 failed", "2 items ValueError", "Items 0, 7", "<b>bad</b> item 7")
    await page.wait("/Average rate [0-9.]+ per (second|minute)/.test(words(document.body))")
    await page.wait("control('Purge') && !control('Scale') && !control('Edit')")
    await audit_both_widths(page, "map")
    assert await page.evaluate("document.querySelector('details').open"), "the job's end closed the traceback"
    await page.leave()
    await api.ok("DELETE", f"/v1/job/{handle.id}?purge=true")


async def test_a_gang_shows_ranks_attempt_time_left_and_one_log(page: Page, api: Secured, tmp_path: Path) -> None:
    feed = tmp_path / "feed"
    feed.touch()
    script = f'echo "<b>ready</b> $NOMAD_ALLOC_INDEX"; exec tail -f {feed}'
    group = {"Count": 2, "MaxRunDuration": 8 * 3600 * 10**9}
    await run(api, job_of("ablation-a", shell_task(script), group=group, Type="batch", Orch={"Gang": True}))
    await sign_in(page, api.root, "jobs/ablation-a@default")
    await page.see("Gang of 2, attempt 1", "about 7h 5", "Bootstrap Token", "2 running")
    ranks = "[...document.querySelectorAll('table[aria-label=Ranks] td:first-child')].map((cell) => cell.innerText)"
    assert await page.evaluate(ranks) == ["0", "1"]
    assert await page.evaluate(TABS) == ["Overview", "Gang log", "Versions", "Definition", "Evaluations"]
    await audit_both_widths(page, "gang")
    await page.click("Log of all ranks")
    await page.see("[0] <b>ready</b> 0", "[1] <b>ready</b> 1")
    feed.write_text("step 1\n")
    await page.see("[0] step 1", "[1] step 1")
    await page.audit("gang-log")
    await page.fill("Ranks", "rank 1")
    await page.wait("words(document.querySelector('.log')) === '[1] <b>ready</b> 1 [1] step 1'")
    await page.fill("Ranks", "0 to 1")
    await api.ok("DELETE", "/v1/job/ablation-a")
    await page.wait("control('Purge') !== undefined")
    await until(lambda: all(one.is_client_terminal for one in api.state.allocs_by_job("default", "ablation-a")))
    await page.open("jobs/ablation-a@default/log")
    await page.see("[0] <b>ready</b> 0 [0] step 1 [1] <b>ready</b> 1 [1] step 1")
    await page.click("Versions")
    await page.see("ago by Bootstrap Token")
    await page.open("jobs?mine=true")
    await page.see("Bootstrap Token", row="ablation-a")
    await audit_both_widths(page, "jobs-mine")
    await page.press("k", modifiers=CONTROL)
    await page.wait("document.activeElement.closest('.palette') !== null")
    await page.press(*"abl")
    await page.wait("document.querySelector('.palette a')?.innerText.startsWith('ablation-a')")

    await api.ok("PUT", "/v1/acl/policy/jobs", {"Name": "jobs", "Rules": 'namespace "default" { policy = "read" }'})
    reader = await api.ok("PUT", "/v1/acl/token", {"Type": "client", "Policies": ["jobs"]})
    other = orch.Client(api.cluster.address, token=reader["SecretID"])
    assert (await asyncio.to_thread(other.get, "/v1/ui/jobs", mine="true")).data["Items"] == []
    owner = (await asyncio.to_thread(other.get, "/v1/ui/job", job="ablation-a")).data["Owner"]
    assert owner == api.state.job("default", "ablation-a").nomad_token_id[:8]
    await page.leave()
    await api.ok("DELETE", "/v1/job/ablation-a?purge=true")


async def test_a_periodic_job_shows_its_next_launch(page: Page, api: Secured) -> None:
    schedule = {"Enabled": True, "SpecType": "cron", "Spec": "0 0 1 1 *"}
    await run(api, job_of("yearly", shell_task("true"), Type="batch", Periodic=schedule))
    await sign_in(page, api.root, "jobs/yearly@default")
    await page.see("Next launch in ")
    await page.leave()
    await api.ok("DELETE", "/v1/job/yearly?purge=true")


async def test_the_editor_keeps_its_draft(page: Page, api: Secured) -> None:
    await sign_in(page, api.root, "jobs/run")
    await page.fill("source", 'job "unfinished" {')
    await page.see("This draft is kept")
    await page.click("Jobs")
    await page.see("Submitted with my token")
    await page.open("jobs/run")
    await page.wait("field('source')?.value.includes('unfinished')")
    await audit_both_widths(page, "editor-draft")
    assert await page.evaluate("document.querySelector('.layers .ok').innerText") == '"unfinished"'
    await page.click("Discard draft")
    await page.wait("field('source').value.includes('example') && !control('Discard draft')")


async def test_a_quarantined_node_names_its_fault_and_can_be_released(browser: Browser, tmp_path: Path) -> None:
    flag = tmp_path / "fault"
    check = {"command": f"sh -c '! cat {flag} 2>&-'", "interval": "2s", "failures": "1"}
    options = {f"health_check.fabric.{key}": value for key, value in check.items()}
    async with secured(tmp_path) as api, browser.page(api.cluster.address) as page:
        api.cluster.start_node("n10", options=NO_GPUS)
        api.cluster.start_node("n2", options={**NO_GPUS, **options})
        await until(lambda: sum(node.is_ready for node in api.state.nodes()) == 2)
        assert [one["Name"] for one in (await api.ok("GET", "/v1/ui/nodes"))["Items"]] == ["n2", "n10"]
        flag.write_text("link down")
        await sign_in(page, api.root, "")
        await page.see("quarantined", row="n2")
        await audit_both_widths(page, "overview-quarantine")
        await page.click("n2")
        await page.see("The host was quarantined", "health check fabric: link down")
        await audit_both_widths(page, "node-quarantine")
        flag.unlink()
        await page.see_no("Health check fabric fails")
        await page.click("Release")
        await page.confirm("Release", "can get new allocations")
        await page.see_no("The host was quarantined")


@pytest.mark.extended
async def test_history_has_calls_owner_pipeline_and_attempts(browser: Browser, tmp_path: Path) -> None:
    def score(item: int) -> int:
        if item == 7:
            raise ValueError(f"bad item {item}")
        return item

    def fill(world: HistoryCluster) -> str:
        owner = world.client.put("/v1/acl/token", {"Type": "management", "Name": "night shift"}).data
        cluster = orch.Cluster(orch.Client(world.address, token=owner["SecretID"]))
        sweep = orch.function(cluster=cluster, cpu=50, memory="200MiB")(score).map(range(40), max_parallel=1)
        sweep.results(return_errors=True)
        script = "echo try $ORCH_GANG_ATTEMPT; test $ORCH_GANG_ATTEMPT = 2"
        again = {"RestartPolicy": {"Attempts": 1, "Mode": "fail", "Delay": 10**8}}
        world.finish(batch("gang", script, group=again, Orch={"Gang": True}))
        world.finish(batch("report", "true", Orch={"After": ["gang"]}))
        for name in (sweep.id, "gang", "report"):
            world.collect(name)
        world.client.delete(f"/v1/acl/token/{owner['AccessorID']}")
        assert cli(world, "job", "logs", "gang") == "g[0] main (attempt 1) | try 1\ng[0] main (attempt 2) | try 2\n"
        return str(sweep.id)

    with world_of(tmp_path, {"acl_enabled": "1"}) as world:
        sweep = await asyncio.to_thread(fill, world)
        async with browser.page(world.address) as page:
            await sign_in(page, world.token, f"jobs/{sweep}@default")
            await page.see("From history", "night shift", "40 of 40 ended, 1 failed", "1 item ValueError: bad item 7")
            await page.audit("map-history")
            await page.open("jobs/report@default")
            await page.wait("document.querySelector('.graph')?.textContent.includes('gang succeeded')")
            await page.audit("pipeline-history")
            await page.open("jobs/gang@default/log")
            await page.see("[0] try 2", "Attempt 2.")
            await page.fill("Attempt", await page.evaluate("field('Attempt').options[0].value"))
            await page.see("[0] try 1", "Attempt 1.")
            await page.see_no("try 2")
            await page.audit("gang-log-attempts")


@pytest.mark.extended
async def test_overview_reports_a_failing_archive_and_lost_history(
    browser: Browser, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keep_only_tails(monkeypatch)
    (archive := tmp_path / "archive").touch()
    with world_of(tmp_path, {"archive.url": str(archive)}) as world:
        await asyncio.to_thread(world.finish, batch("night", "seq 5000"))
        await asyncio.to_thread(world.collect, "night")
        monkeypatch.setattr(spool, "GRACE", 0)
        monkeypatch.setattr(gc, "measure_disk", lambda _: gc.DiskUse(bytes=101, inodes=0))
        await asyncio.to_thread(wait_until, lambda: world.client.get("/v1/history/health").data["Losses"])
        async with browser.page(world.address) as page:
            await page.open("")
            await page.see("Uploads to the archive began to fail", "1 job is waiting", "1 job lost history")
            await page.wait("document.querySelector('details').open = true")
            await page.see("the disk of node n1 was nearly full")
            await page.audit("overview-archive")


async def test_a_collected_job_is_read_only(browser: Browser, tmp_path: Path) -> None:
    with world_of(tmp_path, {}) as world:
        await asyncio.to_thread(world.finish, batch("night", "exit 3"))
        await asyncio.to_thread(world.collect, "night")
        async with browser.page(world.address) as page:
            await page.open("jobs")
            await page.see("failed", "in history", "exited with code 3", row="night")
            await page.audit("jobs-history")
            await page.click("night")
            await page.see("From history", "exited with code 3", "Duration")
            assert await page.evaluate("!control('Purge') && !control('Edit') && !control('Placement')")
            await audit_both_widths(page, "job-history")
            await page.click("Logs")
            await page.wait(f"{TABS}.join() === 'Overview,Logs'")


@pytest.mark.extended
async def test_a_run_shows_when_its_result_expires(browser: Browser, tmp_path: Path) -> None:
    (project := tmp_path / "project").mkdir()
    with world_of(tmp_path, {}) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": project, "cpu": 50, "memory": 100}
        run = await asyncio.to_thread(orch.run_command, "sh", "-c", "echo 1 > out", outputs=["out"], **settings)
        await asyncio.to_thread(world.collect, run.id)
        async with browser.page(world.address) as page:
            await page.open(f"jobs/{run.id}@default")
            await page.see("Result expires", "At the earliest in", f"orch job keep {run.id}")
            await audit_both_widths(page, "run-expiry")
            await asyncio.to_thread(world.client.put, "/v1/history/keep", job=run.id)
            await page.open("jobs")
            await page.open(f"jobs/{run.id}@default")
            await page.see("Never (kept)")
