"""One search over current jobs and history, and the results of a collected run from a bucket."""

import asyncio

import orch
from tests.support.bucket import bucket as bucket
from tests.support.history import batch, world_of
from tests.support.history import short_rounds as short_rounds
from tests.support.ui_steps import JOURNEY, cells, downloaded

pytestmark = JOURNEY


async def test_a_collected_run_is_found_by_its_command_and_has_its_results_from_a_bucket(
    browser, bucket, tmp_path, monkeypatch
):
    for module in ("paging", "job_lists", "collected_jobs"):
        monkeypatch.setattr(f"orch.server.api.summaries.{module}.PAGE_SIZE", 2)
    (project := tmp_path / "project").mkdir()
    (tmp_path / "text").write_text("weights\n")

    def fill(world):
        cluster = orch.Cluster(world.client)
        cluster.data.put("corpus", tmp_path / "text")
        settings = {"cluster": cluster, "working_dir": project, "cpu": 50, "memory": 100, "name": "tune"}
        script = "mkdir out; cat in/* > out/model; echo converged # --lr 0.03"
        run = orch.run_command("sh", "-c", script, inputs=["corpus:in"], publish=["tuned:out"], **settings)
        run.wait("complete")
        world.finish(batch("night", "exit 3", Name="sweep --lr"))
        for name in (run.id, "night"):
            world.collect(name)
        world.submit(batch("current--lr", "exec sleep 3000"))
        return run.id

    options = {"run_data.url": "s3://ml/prod", "run_data.endpoint": bucket.options["archive.endpoint"]}
    with world_of(tmp_path / "cluster", options) as world:
        run_id = await asyncio.to_thread(fill, world)
        async with browser.page(world.address) as page:
            for path in ("jobs", "jobs?search=--LR"):
                await page.open(path)
                await page.see("Page 1 of 2, 3 in total")
                assert [row[0] for row in await cells(page, "Jobs")] == ["current--lr", "night"]
                await page.click("Next")
                await page.see("--lr 0.03", "succeeded", "in history", "100 MiB", row=run_id)
            await page.audit("jobs-search")
            await page.open("jobs?status=failed")
            await page.see("exited with code 3", row="night")
            await page.open("jobs?search=0.03")
            await page.click(run_id)
            await page.see("From history", "converged", "corpus@1", "tuned@1")
            bucket.reads.clear()
            await page.click("tuned@1")
            assert await downloaded(page, "model") == "weights\n"
            assert bucket.reads
