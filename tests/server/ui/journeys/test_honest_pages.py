"""A page says what the servers' record says, marks what it cuts, and acts on what the user is looking at."""

import asyncio
import json

import orch
from tests.support.cluster import until
from tests.support.secured import job_of, shell_task
from tests.support.ui_steps import JOURNEY, SLEEP, purge, run, running, sign_in

pytestmark = JOURNEY


async def test_a_long_line_is_marked_and_the_page_of_a_task_restarts_that_task(page, api):
    long_line = f"head -c 12000 /dev/zero | tr '\\0' x; echo needle; {SLEEP}"
    job = job_of("pair", shell_task(SLEEP))
    job["TaskGroups"][0]["Tasks"].append({**shell_task(long_line), "Name": "side"})
    await run(api, job)
    await until(lambda: running(api, "pair"))
    (alloc,) = running(api, "pair")
    await sign_in(page, api.root, f"allocations/{alloc.id}/side/logs")
    await page.see("[cut: download the log for the whole line]")
    await page.fill("find", "needle")
    await page.wait("field('find').value && words(document.querySelector('.log')).startsWith('xxx')")
    await page.click("Signal")
    await page.wait("field('Task')?.value === 'side'")
    await page.click("Cancel")
    await page.click("Restart")
    await page.confirm("Restart", "This restarts 1 task")
    await until(lambda: api.state.alloc(alloc.id).task_states["side"].restarts)
    assert not api.state.alloc(alloc.id).task_states["t"].restarts
    await purge(page, api, "pair")


async def test_a_run_has_no_scaling_and_its_purge_names_its_files(page, api, tmp_path):
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    settings = {"working_dir": tmp_path, "cluster": cluster, "gpus": 64}
    job = await asyncio.to_thread(orch.run_command, "true", **settings)
    await sign_in(page, api.root, f"jobs/{job.id}@default")
    await page.see("cannot fit", "Task groups")
    assert not await page.evaluate("Boolean(control('Scale') || control('Edit'))")
    stored = await api.ok("GET", f"/v1/job/{job.id}")
    stored["TaskGroups"][0]["Count"] = 2
    for path, body, reason in (
        (f"job/{job.id}/scale", {"Count": 2, "Target": {"Group": stored["TaskGroups"][0]["Name"]}}, "cannot be scaled"),
        ("jobs", {"Job": stored}, "cannot change its count"),
    ):
        status, text = await api.raw("PUT", f"/v1/{path}", body)
        assert status >= 400 and reason in text
    await asyncio.to_thread(job.stop)
    await page.click("Purge")
    await page.see("all its versions, logs, outputs, checkpoints, results and uploaded code")
    await purge(page, api, job.id)


async def test_a_draft_stays_with_its_token_and_a_malformed_token_is_named(page, api):
    other = await api.ok("PUT", "/v1/acl/token", {"Name": "other", "Type": "management"})
    await page.open("jobs/run")
    await page.fill("secret", f"\N{LEFT DOUBLE QUOTATION MARK}{api.root}\N{RIGHT DOUBLE QUOTATION MARK}")
    await page.click("Sign in")
    await page.see("The token is malformed")
    await sign_in(page, api.root, "jobs/run")
    await page.fill("source", 'job "private" {')
    await page.see("This draft is kept")
    for secret, text in ((other["SecretID"], "example"), (api.root, "private")):
        await page.evaluate(f"sessionStorage.setItem('orch.token', {json.dumps(secret)})")
        await page.open("jobs/run")
        await page.wait(f"field('source')?.value.includes('{text}')")
    await page.click("Discard draft")
