"""Why is it waiting? The placement funnel, the queue and dependencies."""

from __future__ import annotations

from tests.support.chromium import Page
from tests.support.cluster import until
from tests.support.secured import Secured, job_of, shell_task
from tests.support.ui_steps import JOURNEY, run, sign_in

pytestmark = JOURNEY


async def test_why_a_job_waits(page: Page, api: Secured) -> None:
    huge = shell_task("true", Resources={"CPU": 10, "MemoryMB": 9_000_000})
    await run(api, job_of("prepare", shell_task("true"), Type="batch"))
    await run(api, job_of("pretrain", huge, Type="batch", Orch={"After": ["prepare"]}))
    for name in ("evaluate", "publish"):
        await run(api, job_of(name, shell_task("true"), Type="batch", Orch={"After": ["pretrain"]}))
    await sign_in(page, api.root, "")
    await page.see("cannot fit", "the largest node has", row="pretrain default")
    await page.wait("document.querySelector('[href$=queue] + .badge')?.innerText >= 3")
    await page.click("Explain", row="pretrain default")
    await page.see("in the queue", "With enough free memory 0 nodes", "What would make it fit")
    await page.see("memory", row="1 of 1")
    await page.audit("placement")
    await page.click("Overview")
    await page.wait("control('prepare succeeded') && document.querySelectorAll('.graph path').length === 3")
    await page.audit("pipeline")
    await page.click("evaluate queued, runs after pretrain")
    await page.click("Placement")
    await page.see("dependency", "Position")
    await page.click("Queue")
    await page.see("dependency", row="publish")
    await page.see("cannot fit", "not on these nodes", row="pretrain ✕")
    await page.audit("queue")

    def unplaced() -> list[str]:
        found = api.state.evals_by_job("default", "pretrain")
        return [one.id for one in found if one.status == "complete" and one.failed_tg_allocs]

    await until(unplaced)
    await page.open(f"evaluations?currentEval={unplaced()[0]}")
    await page.see("1 allocation not placed", "With enough free memory")
    await page.audit("evaluation")
    await page.click("Evaluations")
    await page.see("blocked", row="pretrain")
    await page.audit("evaluations")
    await api.ok("DELETE", "/v1/job/pretrain")
    await page.click("Jobs")
    await page.see("failed", row="publish")
