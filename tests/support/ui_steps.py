"""Steps and values that several journeys use."""

from __future__ import annotations

from typing import Any, Final

import pytest

from tests.support.chromium import BINARY, Page
from tests.support.cluster import until
from tests.support.secured import Secured

JOURNEY: Final = [
    pytest.mark.slow,
    pytest.mark.skipif(not BINARY, reason="Chromium is not installed"),
    pytest.mark.asyncio(loop_scope="package"),
]
SLEEP: Final = "exec sleep 3000"
QUICK_UPDATE: Final = {"MinHealthyTime": 10**8}
CPU_ONLY: Final = {"Datacenters": ["dc1"]}
NO_GPUS: Final = {"nvidia.ignored_gpu_ids": "GPU-0,GPU-1,GPU-2,GPU-3"}


async def sign_in(page: Page, secret: str, path: str) -> None:
    await page.open(path)
    await page.fill("secret", secret)
    await page.click("Sign in")
    await page.see_no("Sign in with an ACL token")


async def conflicts(page: Page, label: str, subject: str, *, audit: str = "") -> None:
    """Submit the open dialog after its object has changed, read the message, and close the dialog."""
    page.expected.append("409")
    await page.click(label)
    await page.see(f"Nothing was changed: {subject} changed after you loaded it")
    if audit:
        await page.audit(audit)
    await page.click("Cancel")


async def cells(page: Page, label: str) -> list[list[str]]:
    """The text of a table's body."""
    found = f"[...document.querySelectorAll('table[aria-label=\"{label}\"] tbody tr')]"
    return await page.evaluate(f"{found}.map((row) => [...row.cells].map(words))")


async def downloaded(page: Page, name: str) -> str:
    """Press the Download button of a file, and return the text that the browser would save."""
    await page.evaluate("window.saved = undefined")
    await page.evaluate("void (URL.createObjectURL = (blob) => (blob.text().then((text) => (saved = text)), '#'))")
    await page.evaluate("void (HTMLAnchorElement.prototype.click = () => {})")
    await page.click(f"Download {name}")
    return str(await page.wait("window.saved"))


async def run(api: Secured, job: dict[str, Any]) -> None:
    await api.ok("PUT", "/v1/jobs", {"Job": {**CPU_ONLY, **job}})


def running(api: Secured, job_id: str) -> list[Any]:
    found = api.state.allocs_by_job("default", job_id)
    return [alloc for alloc in found if alloc.client_status == "running" and not alloc.is_terminal]


async def purge(page: Page, api: Secured, *job_ids: str) -> None:
    await page.leave()
    for job_id in job_ids:
        await api.ok("DELETE", f"/v1/job/{job_id}?purge=true")
    agents = api.cluster.nodes.values()
    await until(
        lambda: all(
            runner.is_finished for agent in agents for runner in agent.client.runners() if runner.job.id in job_ids
        )
    )
