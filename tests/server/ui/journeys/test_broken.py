"""What is broken? From the overview to the cause and its log."""

from __future__ import annotations

from typing import Final

from tests.support.chromium import Page
from tests.support.secured import Secured, job_of, shell_task
from tests.support.ui_steps import JOURNEY, SLEEP, run, sign_in

pytestmark = JOURNEY
MARKUP: Final = "<img src=x onerror=console.error(1)>"


async def test_from_the_overview_to_the_cause_and_its_log(page: Page, api: Secured) -> None:
    looping = {"RestartPolicy": {"Attempts": 1000, "Delay": 10**8, "Interval": 3600 * 10**9, "Mode": "fail"}}
    script = 'echo run >> ../runs; echo "no database" >&2; [ $(wc -l < ../runs) -gt 3 ] && exec sleep 3000; exit 2'
    await run(api, job_of("crasher", shell_task(script, **looping), group=looping))
    await run(api, job_of("etl", shell_task(f"echo '{MARKUP}' >&2; exit 3"), Type="batch"))
    await run(api, job_of("report", shell_task("true"), Type="batch"))
    await run(api, job_of("slow", shell_task(SLEEP), Type="batch", group={"MaxRunDuration": 10**9}))
    await sign_in(page, api.root, "")
    await page.see("crash loop", "restarted 3 times", "exited with code 2", row="crasher")
    await page.see("failed", "exited with code 3", row="etl")
    await page.see("failed", "reached its time limit", row="slow")
    await page.wait("document.querySelector('[href$=jobs] + .badge')?.innerText >= 3")
    await page.wait("control('1 crash loop')?.href.endsWith('jobs?status=crash+loop')")
    await page.audit("overview")
    async with page.on_a_phone():
        await page.wait(
            "((box) => box.right < innerWidth && box.bottom < innerHeight)(control('Logs').getClientRects()[0])"
        )
        await page.evaluate("document.querySelector('.menu').click()")
        await page.wait("document.querySelector('.side nav').checkVisibility()")
        await page.audit("menu")
    await page.click("Logs", row="crasher")
    await page.see("crash loop", "stderr of t", "no database")
    await page.click("Jobs")
    await page.see("succeeded", row="report")
    await page.wait("['crasher', 'etl', 'slow'].every((name) => rows(name)[0].querySelector('.chip.bad'))")
    await page.audit("jobs")
    await page.fill("Status", "failed")
    await page.see_no("report")
    await page.click("etl")
    await page.see("exited with code 3", "task t of", "1 failed")
    await page.audit("job-failed")
    await page.click("Logs")
    await page.see("stderr of t", MARKUP)
    assert await page.evaluate("document.querySelectorAll('main img').length") == 0
    await page.click("Overview")
    await page.see("Events", "Terminated")
    await page.audit("allocation-failed")
