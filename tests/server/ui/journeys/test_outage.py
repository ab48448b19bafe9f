"""Empty pages, regions and a leader change, in a cluster of their own."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Final

import pytest

from tests.support.chromium import Browser
from tests.support.cluster import until
from tests.support.regions import local_regions
from tests.support.secured import job_of, shell_task
from tests.support.ui_steps import JOURNEY, sign_in

pytestmark = [*JOURNEY, pytest.mark.extended]
EMPTY: Final = {
    "Overview": "There are no current jobs",
    "Jobs": "There are no jobs yet",
    "Queue": "No job is waiting",
    "Data": "There is no named data",
    "GPUs": "No node has a GPU",
    "Usage": "There are no quotas",
    "Capacity": "No node has registered",
    "Storage": "There are no CSI volumes",
}


async def test_empty_pages_regions_and_recovery_from_a_leader_change(browser: Browser, tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world:
        options = {"acl_enabled": "1", "authoritative_region": "eu"}
        eu = await world.start("eu", servers=3, options=options)
        root = json.loads((await world.http("eu", "PUT", "/v1/acl/bootstrap")).body)["SecretID"]
        await world.start("us", options={**options, "acl.replication_token": root})
        await world.join("us", "eu", root)
        await until(lambda: world["us"].server.state().acl_token_by_secret(root))

        async def submit(region: str, name: str) -> None:
            job = {"Job": job_of(name, shell_task("true"), Type="batch")}
            while (await world.http(region, "PUT", "/v1/jobs", job, token=root)).status != 200:
                await asyncio.sleep(0.1)  # an election is in progress

        leader = eu.server.id
        follower = next(server_id for server_id in eu.servers if server_id != leader)
        eu.address = f"http://{world.api('eu', follower)}"
        async with browser.page(eu.address) as page:
            page.expected += ["Failed to load resource"]  # requests fail while there is no leader
            await sign_in(page, root, "")
            for section, text in EMPTY.items():
                await page.click(section)
                await page.see(text)
                await page.audit(f"empty-{section.lower()}")
            await submit("us", "in-us")
            await page.click("Jobs")
            await page.fill("Region", "us")
            await page.click("in-us")
            await page.see("Task groups")
            await page.fill("Region", "eu")
            await page.see("There are no jobs yet")

            await page.evaluate("window.wasNotReloaded = true")
            await eu.end_server(leader)
            await submit("eu", "after-election")
            await page.see("after-election")
            await page.click("Servers")
            await page.see("2 of ", "servers healthy")
            await page.see("is down", "2 of 3 voters are healthy: one more failure stops all writes")
            await page.audit("servers")
            await page.click("Jobs")
            await page.see("after-election")
            await eu.end_server(follower)
            await page.see("Stale since", "after-election")
            await page.audit("stale")
            await world.restart("eu", follower)
            eu.address = page.address
            await submit("eu", "after-outage")
            await page.see("after-outage")
            await page.see_no("Stale since")
            assert await page.evaluate("window.wasNotReloaded")
