"""The web UI shows a job that only history has."""

import asyncio

import pytest

from tests.support.chromium import BINARY, chromium
from tests.support.history import batch, world_of

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not BINARY, reason="Chromium is not installed")]


async def test_the_pages_of_a_collected_job_show_its_cause_and_its_log(tmp_path):
    with world_of(tmp_path, {}) as world:
        [alloc] = await asyncio.to_thread(world.finish, batch("night", "echo loss is $((6 * 7)) >&2; exit 3"))
        await asyncio.to_thread(world.collect, "night")
        async with chromium(tmp_path / "chromium") as browser, browser.page(world.address) as page:
            await page.open("jobs/night@default")
            await page.see("exited with code 3", alloc[:8])
            await page.click("Logs", row=alloc[:8])
            await page.see("loss is 42")
