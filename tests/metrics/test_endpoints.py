"""The metrics of an endpoint, with requests through a real ingress."""

from __future__ import annotations

import asyncio
from pathlib import Path

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.metrics.probe import Probe, moves, positive
from tests.support.cluster import until
from tests.support.serving import endpoint_job, local_ingresses

pytestmark = pytest.mark.slow


@moves(
    "orch.endpoint.{requests,errors,open_requests,waiting_requests,wanted_replicas,healthy_replicas}",
    "orch.endpoint.latency_seconds.{bucket,sum,count}",
)
async def test_requests_wait_run_and_end(probe: Probe, tmp_path: Path) -> None:
    async def sees(expected, **labels: str) -> None:
        named = {f"orch.endpoint.{name}": value for name, value in expected.items()}
        await probe.sees(named, namespace="default", job="chat", **labels)

    probe.cluster.start_scheduler("scheduler-1")
    async with local_ingresses(probe.cluster), aiohttp.ClientSession() as caller:
        await probe.run(endpoint_job("chat"))
        await until(lambda: probe.cluster.server.endpoints.reports)
        (url,) = (await probe.call("GET", "/v1/endpoint/chat?sync=true"))["URLs"]
        stream = asyncio.ensure_future(caller.get(f"{url}/stream?{tmp_path}/end"))
        await sees({"{waiting_requests,wanted_replicas}": 1, "{open_requests,healthy_replicas}": 0})
        await probe.node("n1", network_interface="lo")
        await sees({"{waiting_requests,requests}": 0, "{open_requests,healthy_replicas}": 1})

        probe.record(bounded := await probe.call("GET", "/v1/metrics?max_jobs=0&node_id=none"))
        assert "chat" not in str(bounded)
        assert not probe.unmet({"orch.endpoint.{open_requests,healthy_replicas}": 1}, namespace="default")

        (tmp_path / "end").touch()
        await (await stream).read()
        await sees(
            {"{requests,latency_seconds.count}": 1, "latency_seconds.sum": positive, "{errors,open_requests}": 0}
        )
        await sees({"latency_seconds.bucket": 1}, le="+Inf")
        async with probe.session.get("/v1/metrics?format=prometheus") as response:
            (family,) = (
                one for one in text_string_to_metric_families(await response.text()) if one.type == "histogram"
            )
        *buckets, total, count = family.samples
        assert (family.name, count.value) == ("nomad_orch_endpoint_latency_seconds", 1)
        assert [one.value for one in buckets] == [total.value <= float(one.labels["le"]) for one in buckets]

        async with caller.get(f"{url}/read?/missing") as response:
            assert response.status == 502
        await sees({"requests": 2, "errors": 1})
        await probe.call("DELETE", "/v1/job/chat?purge=true")
        assert not [name for name, _ in await probe.scrape() if ".endpoint." in name]
