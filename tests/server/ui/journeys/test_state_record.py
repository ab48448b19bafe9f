"""The pages show the servers' record of a job, and mark what they hide or leave out."""

import asyncio
import shutil
import time

import orch
from tests.support.cluster import until
from tests.support.secured import job_of, shell_task
from tests.support.serving import PROGRAM
from tests.support.ui_steps import JOURNEY, SLEEP, cells, purge, run, sign_in

pytestmark = JOURNEY
TITLE = "words(document.querySelector('h1'))"


def cluster_of(api, namespace="default"):
    return orch.Cluster(orch.Client(api.cluster.address, token=api.root, namespace=namespace))


async def test_an_endpoint_names_the_release_that_serves_and_the_exception_of_a_failed_release(page, api, tmp_path):
    settings = {"cluster": cluster_of(api), "working_dir": tmp_path, "cpu": 50, "memory": 100, "network": "host"}
    settings |= {"datacenters": ["dc1"], "name": "model", "replicas": "1", "wait": False}
    program = shutil.copy(PROGRAM, tmp_path)
    await asyncio.to_thread(orch.serve, program, **settings)
    await until(lambda: api.state.job("default", "model").stable)
    await sign_in(page, api.root, "jobs/model@default")
    await page.see("Serving v0", "Latest release v0 ● ready")
    (tmp_path / "broken.py").write_text("raise ValueError('no weights,\\nand 0.123456789s lost')")
    await asyncio.to_thread(orch.serve, tmp_path / "broken.py", **settings)
    await page.see(
        "Serving v2, a revert", "Latest release v1 ✕ failed", "ValueError: no weights, and 0.123456789s lost"
    )
    await page.audit("endpoint-failed-release")
    await purge(page, api, "model")


async def test_a_waiting_job_names_who_holds_the_memory(page, api):
    await api.ok("PUT", "/v1/namespace/lab", {"Name": "lab"})
    (node,) = (node for node in (await api.ok("GET", "/v1/ui/nodes"))["Items"] if node["Name"] == "n1")
    most = {"CPU": 10, "MemoryMB": int(node["Memory"] * 0.6)}
    await run(api, job_of("hog", shell_task(SLEEP, Resources=most), Type="batch", Namespace="lab"))
    await api.alloc("hog")
    await run(api, job_of("next", shell_task(SLEEP, Resources=most), Type="batch"))
    await sign_in(page, api.root, "jobs/next@default")
    await page.see("memory held by")
    await page.click("Explain")
    await page.see("Who holds what it needs", "hog in lab")
    await page.open("jobs?namespace=lab")
    await page.see("running", "GiB", row="hog")
    await page.open("topology?job=hog")
    await page.see("hog runs on 1 node, in namespace lab")
    await page.fill("job", "hog@default")
    await page.see("sees no job hog@default")
    await purge(page, api, "next")
    await api.ok("DELETE", "/v1/job/hog?namespace=lab&purge=true")


async def test_a_map_keeps_its_times_and_its_rate_over_a_stop_and_a_start(page, api):
    @orch.function(cluster=cluster_of(api), cpu=50, memory="200MiB", reuse=True)
    def nap(item):
        time.sleep(0.2)

    handle = await asyncio.to_thread(nap.map, range(1000), max_parallel=1)
    path = f"/v1/ui/job?job={handle.id}"
    await sign_in(page, api.root, f"jobs/{handle.id}@default")
    await page.wait("/[3-9]\\d of 1,000 ended/.test(words(document.body))")
    before = await api.ok("GET", path)
    await page.click("Stop")
    await page.confirm("Stop")
    await until(lambda: all(alloc.is_client_terminal for alloc in api.state.allocs_by_job("default", handle.id)))
    await page.click("Start")
    await page.confirm("Start")
    await page.wait(f"{TITLE}.includes('running')")
    # Each version of the job loads its counts anew, after the title.
    rate = await page.wait(r"words(document.body).match(/Average rate ([\d.]+) per (second|minute)/)")
    assert float(rate[1]) <= {"second": 5, "minute": 300}[rate[2]]
    after = await api.ok("GET", path)
    assert (after["SubmitTime"], after["StartTime"], after["EndTime"]) == (before["SubmitTime"], before["StartTime"], 0)
    (listed,) = (await api.ok("GET", f"/v1/runs/list?match={handle.id}"))["Jobs"]
    assert listed["SubmitTime"] == before["SubmitTime"]
    await purge(page, api, handle.id)


async def test_the_overview_keeps_running_runs_and_the_run_that_ended_last(page, api, tmp_path):
    owner = (await api.ok("PUT", "/v1/acl/token", {"Name": "busy", "Type": "management"}))["SecretID"]
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=owner))

    async def start(name, **more):
        settings = {"cluster": cluster, "working_dir": tmp_path, "cpu": 50, "memory": 64, "name": name, **more}
        return await asyncio.to_thread(orch.run_command, "sleep", "3000", **settings)

    long = await start("long")
    others = [await start("big", gpus=64) for _ in range(18)]
    for job in others[:6]:
        await asyncio.to_thread(job.stop)
    await sign_in(page, owner, "")
    await page.see("and 3 more unfinished")
    assert long.id in (await cells(page, "Your recent runs"))[0][0]
    await asyncio.to_thread(long.stop)
    await page.see("and 2 more unfinished")
    assert long.id in (await cells(page, "Your recent runs"))[10][0]
    await purge(page, api, long.id, *(job.id for job in others))


async def test_an_open_file_follows_a_rewrite_of_the_same_size(page, api):
    await run(api, job_of("writer", shell_task(f"echo old > $NOMAD_ALLOC_DIR/note; {SLEEP}")))
    alloc = await api.alloc("writer")
    await until(lambda: list(api.cluster.folder.glob(f"*/*/{alloc.id}/alloc/note")))
    await sign_in(page, api.root, f"allocations/{alloc.id}/fs/alloc/note")
    await page.wait("document.querySelector('.code')?.innerText.trim() === 'old'")
    next(api.cluster.folder.glob(f"*/*/{alloc.id}/alloc/note")).write_text("new\n")
    await page.wait("document.querySelector('.code')?.innerText.trim() === 'new'")
    await purge(page, api, "writer")


async def test_a_shared_version_says_that_its_inputs_are_hidden(page, api, tmp_path):
    await api.ok("PUT", "/v1/namespace/guests", {"Name": "guests"})
    (tmp_path / "file").write_text("1")
    data = cluster_of(api).data
    await asyncio.to_thread(data.put, "lent", tmp_path / "file")
    await api.ok("PUT", "/v1/data/share/lent?reader=guests")
    await sign_in(page, api.root, "data?namespace=guests")
    await page.click("default/lent")
    await page.see("inputs and its run are hidden: only namespace default may see them")
    await page.see_no("has no inputs")
    await page.leave()
    await asyncio.to_thread(data.delete, "lent", all=True)


ENDS = {
    "MemoryError: full": "class A:\n def __del__(self): self.gone\na = A()\nraise MemoryError('full')",
    "loss is NaN": "import logging, sys\ntry: open('none')\nexcept OSError: logging.exception('caught')\n"
    "sys.exit('loss is NaN')",
    "KeyError: 'inner'": "import asyncio\nasync def bad(): raise KeyError('inner')\nasync def main():\n"
    " async with asyncio.TaskGroup() as group: group.create_task(bad())\nasyncio.run(main())",
    "first second third": "raise ValueError('\\nfirst\\nsecond\\nthird')",
}


async def test_the_list_has_what_has_ended_each_run_and_each_kind_of_a_maps_failures(page, api, tmp_path):
    settings = {"cluster": cluster_of(api), "cpu": 50, "memory": 128}
    job_ids = {}
    for cause, program in ENDS.items():
        (script := tmp_path / "end.py").write_text(program)
        job_ids[cause] = (await asyncio.to_thread(orch.run_script, script, working_dir=tmp_path, **settings)).id

    @orch.function(**settings, reuse=True)
    def check(item):
        raise KeyError("label") if item == 2 else ValueError("bad shard:\n" + ("short", "empty")[item])

    handle = await asyncio.to_thread(check.map, range(3), max_parallel=1)
    await sign_in(page, api.root, "jobs?status=failed")
    for cause, job_id in job_ids.items():
        await page.see(cause, row=job_id)
    await page.see("ValueError: bad shard", "KeyError: 'label'", row=handle.id)
    await page.click(handle.id)
    await page.see(
        "3 of 3 ended, 3 failed", "1 item ValueError: bad shard: short", "1 item ValueError: bad shard: empty"
    )
    await purge(page, api, handle.id, *job_ids.values())
