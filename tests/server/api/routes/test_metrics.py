"""Metrics in the Prometheus and JSON formats."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from orch.common.protocols.messages import MembershipChange
from orch.model.command import JobDeregister
from orch.server.api.metrics.formats import metrics_json, prometheus_text
from orch.server.api.metrics.values import Measure, cluster_measures
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, secured, shell_task
from tests.support.state_stores import founded
from tests.support.wait import TIMEOUT

SCRAPER = Path(__file__).parents[4] / "deploy/prometheus/policy.hcl"
FOUND = [
    Measure("nomad.client.allocs.memory.rss", 5, {"job": 'a "b"\\', "task": "x\ny"}),
    Measure("nomad.client.allocs.memory.rss", 6, {"job": "c", "task": "z"}),
    Measure("nomad.client.allocs.running", 1, {"job": "c"}, "counter"),
]


def test_the_prometheus_parser_accepts_the_exported_text() -> None:
    families = {family.name: family for family in text_string_to_metric_families(prometheus_text(FOUND).decode())}
    memory = families["nomad_client_allocs_memory_rss"]
    assert memory.type == "gauge"
    assert [(sample.labels, sample.value) for sample in memory.samples] == [
        ({"job": 'a "b"\\', "task": "x\ny"}, 5.0),
        ({"job": "c", "task": "z"}, 6.0),
    ]
    assert families["nomad_client_allocs_running"].type == "counter"


def test_json_separates_gauges_from_counters() -> None:
    shown = json.loads(metrics_json(FOUND))
    assert [(one["Name"], one["Value"]) for one in shown["Gauges"]] == [(one.name, one.value) for one in FOUND[:2]]
    assert [(one["Name"], one["Sum"]) for one in shown["Counters"]] == [("nomad.client.allocs.running", 1)]


def _value(text: str, name: str) -> float:
    return next(
        one.value for family in text_string_to_metric_families(text) for one in family.samples if name in one.name
    )


def test_counters_keep_nomads_names() -> None:
    assert prometheus_text(FOUND[2:]).decode().splitlines()[1:] == [
        "# TYPE nomad_client_allocs_running counter",
        'nomad_client_allocs_running{job="c"} 1.0',
    ]


@pytest.mark.slow
async def test_autopilot_metrics_show_a_dead_server(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, http=True) as cluster:
        if not cluster.servers[1].replica.is_leader:
            await cluster.server.change_group(MembershipChange(what="transfer", server=1))
        await until(lambda: cluster.servers[1].replica.is_leader)

        async def reaches(value: int) -> None:
            async with asyncio.timeout(TIMEOUT), aiohttp.ClientSession(cluster.address) as session:
                while True:
                    text = await (await session.get("/v1/metrics?format=prometheus")).text()
                    if "autopilot" in text and {_value(text, "autopilot_healthy"), _value(text, "_tolerance")} == {
                        value
                    }:
                        return
                    await asyncio.sleep(0.1)

        await reaches(1)
        await cluster.end_server(3)
        await reaches(0)


@pytest.mark.slow
async def test_the_cpu_counter_keeps_its_value_when_a_task_goes_idle(tmp_path: Path) -> None:
    script = f"i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done; touch {tmp_path}/idle; exec sleep 600"
    async with secured(tmp_path / "cluster", nodes=1) as api:
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("busy", shell_task(script))})
        await api.alloc("busy")
        await until((tmp_path / "idle").exists)
        counts: list[float] = []
        text = ""
        async with asyncio.timeout(TIMEOUT):
            while len(counts) < 2 or _value(text, "allocs_cpu_total_percent"):
                text = (await api.raw("GET", "/v1/metrics?format=prometheus&node_id=*"))[1]
                counts.append(_value(text, "allocs_cpu_total_ticks_count"))
        assert counts == sorted(counts) and counts[-1] > 0


def test_a_job_that_is_purged_during_a_scrape_gets_no_series() -> None:
    store, jobs = founded(), []
    for one in cluster_measures(store.lasting(), 0):
        if one is not None and "job" in one.labels:
            jobs.append(one.labels["job"])
            store.apply(store.index + 1, JobDeregister(namespace="default", job_id="b", purge=True))
    assert jobs == ["a"]


async def test_a_token_gets_the_series_of_what_it_may_list(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        for name in ("red", "blue"):
            await api.ok("PUT", "/v1/quota", {"Name": name, "Limits": [{"RegionLimit": {"CPU": 1000}}]})
            await api.ok("PUT", "/v1/namespace", {"Name": name, "Quota": name})
            job = job_of(f"job-{name}", shell_task("true"), Namespace=name, Datacenters=["none"])
            await api.ok("PUT", "/v1/jobs", {"Job": job})

        async def scrape(token: str, more: str = "") -> str:
            status, text = await api.raw("GET", f"/v1/metrics?node_id=*{more}", None, token)
            assert status == 200 and "leader_known" in text
            return text

        words = ("job-red", "job-blue", '"red"', '"blue"', "quota_name", "node_id", "node_pool", "failure_tolerance")
        for number, (rules, expected) in enumerate((
            ('agent { policy = "read" }', set()),
            ('namespace "blue" { capabilities = ["list-jobs"] }', {"job-blue", '"blue"', "quota_name"}),
            ('namespace "*" { policy = "read" }\nnamespace "blue" { policy = "deny" }',
             {"job-red", '"red"', "quota_name"}),
            ('quota { policy = "read" }', {'"red"', '"blue"', "quota_name"}),
            ('node { policy = "read" }', {"node_id", "node_pool"}),
            ('operator { policy = "read" }', {"failure_tolerance"}),
            (SCRAPER.read_text(), set(words)),
        )):  # fmt: skip
            token = await api.secret(f"p{number}", rules)
            limit = "" if "job-red" in expected else "&max_jobs=1"  # hidden jobs use up no part of the limit
            for more in (limit, "&format=prometheus"):
                text = await scrape(token, more)
                assert {word for word in words if word in text} == expected, rules
        async with api.session.get("/v1/metrics", headers={"Authorization": f"Bearer {token}"}) as response:
            assert "job-red" in await response.text()  # as Prometheus sends a token
        anonymous = await scrape("")
        assert not [word for word in words if word in anonymous]
