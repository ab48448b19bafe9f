"""The metrics of federation."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from tests.metrics.probe import Probe, above, moves
from tests.support.regions import FederatedRegions, local_regions

pytestmark = pytest.mark.slow


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[FederatedRegions]:
    async with local_regions(
        tmp_path, "east", "west", nodes=0, server_options={"authoritative_region": "east"}
    ) as made:
        yield made


@pytest.fixture
async def probe(world: FederatedRegions) -> AsyncIterator[Probe]:
    async with aiohttp.ClientSession(world["west"].address) as session:
        yield Probe(world["west"], session)


@moves("orch.federation.{replication_lag,region_reachable}")
async def test_a_partition_between_regions(probe: Probe, world: FederatedRegions) -> None:
    healthy = {"orch.federation.region_reachable": 1, "orch.federation.replication_lag": 0}
    await probe.sees(healthy)
    world.cut("east", "west")
    await probe.sees({"orch.federation.region_reachable": 0, "orch.federation.replication_lag": above(0.5)})
    world.heal()
    await probe.sees(healthy)
