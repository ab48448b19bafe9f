"""The browser and the cluster that all journeys share."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Iterator
from types import SimpleNamespace

import pytest
import pytest_asyncio

from orch.model.nodes.node import RayUsage
from orch.node.ledger.holders import RayHolder
from orch.node.metering import usage_history
from tests.support.chromium import Browser, Page, chromium
from tests.support.cluster import until
from tests.support.nvml import FakeNvml
from tests.support.secured import CONSTANT_GC, Secured, secured
from tests.support.ui_steps import NO_GPUS


@pytest_asyncio.fixture(scope="package", loop_scope="package")
async def browser(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Browser]:
    async with chromium(tmp_path_factory.mktemp("chromium")) as started:
        yield started


@pytest.fixture(scope="package")
def nvml(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FakeNvml]:
    with pytest.MonkeyPatch.context() as patch:
        yield FakeNvml(tmp_path_factory.mktemp("nvml"), 4).load(patch)


@pytest_asyncio.fixture(scope="package", loop_scope="package")
async def api(tmp_path_factory: pytest.TempPathFactory, nvml: FakeNvml) -> AsyncIterator[Secured]:
    """Node `n1` has no GPU. Node `gpu1` has four, and reports that Ray holds the last."""
    directory = tmp_path_factory.mktemp("ui")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(usage_history, "PERIOD", 0.5)
        patch.setattr(usage_history, "PAUSE_FACTOR", 10)
        patch.setattr(usage_history, "IDLE_WINDOW", 0)
        async with secured(directory, **CONSTANT_GC) as api:
            api.cluster.start_node("n1", options=NO_GPUS, network_interface="lo")
            agent = api.cluster.start_node("gpu1", datacenter="gpu")
            actor = RayHolder(
                device_id="GPU-3",
                kind="actor",
                name="<i>Trainer</i>",
                pid=4321,
                since=time.time_ns(),
                job_id="01000000",
            )
            usage = RayUsage(device_ids=("GPU-3",))
            agent.ledger = SimpleNamespace(ray_usage=usage, start=list, close=list, holders=lambda plugins: [actor])
            agent.ray_usage_changed()
            await until(lambda: sum(node.is_ready for node in api.state.nodes()) == 2)
            await until(lambda: any(node.ray_devices for node in api.state.nodes()))
            yield api


@pytest_asyncio.fixture(loop_scope="package")
async def page(browser: Browser, api: Secured) -> AsyncIterator[Page]:
    async with browser.page(api.cluster.address) as opened:
        opened.expected.append("429 (Too Many Requests)")  # the forecast of an earlier page may still run
        yield opened
