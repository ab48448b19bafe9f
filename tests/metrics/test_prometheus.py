"""A real Prometheus scrapes three servers with the files of `deploy/`."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml

from orch.common.protocols.status import Vitals
from orch.model.values import HOUR, SECOND
from orch.server.api.http.server import serve
from orch.server.api.metrics.catalog import CATALOG
from tests.metrics.probe import Probe
from tests.metrics.workload import lead, sleeper
from tests.support.nvml import FakeNvml
from tests.support.overload import reject_a_request
from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.secured import job_of, shell_task
from tests.support.wait import TIMEOUT

DEPLOY = Path(__file__).parents[2] / "deploy"
RULES = yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())
ALERTS = {rule["alert"]: rule["expr"] for group in RULES["groups"] for rule in group["rules"]}
PANELS = json.loads((DEPLOY / "grafana/orch.json").read_text())["panels"]
QUERIES = [
    target["expr"].replace("$namespace", ".*").replace("$__rate_interval", "1m")
    for panel in PANELS
    for target in panel.get("targets", ())
]


def test_rules_and_panels_use_only_exported_metrics() -> None:
    used = {name for query in (*ALERTS.values(), *QUERIES) for name in re.findall(r"\bnomad_\w+", query)}
    assert used and not used - {name.replace(".", "_") for name in CATALOG}


@pytest.mark.slow
def test_promtool_accepts_the_files_as_shipped(tmp_path: Path) -> None:
    shutil.copytree(DEPLOY / "prometheus", tmp_path, dirs_exist_ok=True)
    (tmp_path / "orch.token").write_text("secret\n")
    command = [program("promtool"), "check", "config", tmp_path / "prometheus.yml"]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert checked.returncode == 0 and f"{len(ALERTS)} rules found" in checked.stdout, checked


@asynccontextmanager
async def prometheus(directory: Path, targets: list[str]) -> AsyncIterator[Callable[[str], Awaitable[list[Any]]]]:
    """Run Prometheus on loopback; yields a function that evaluates a query. Intervals and `for` are one second."""
    config = yaml.safe_load((DEPLOY / "prometheus/prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["scrape_configs"][0]["static_configs"] = [{"targets": targets}]
    directory.mkdir()
    (directory / "orch.token").write_text("secret\n")
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    rules = (DEPLOY / "prometheus/alerts.yml").read_text()
    (directory / "alerts.yml").write_text(re.sub(r"for: \d+m", "for: 1s", rules))
    address = f"127.0.0.1:{free_port()}"
    flags = ("--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}")
    with (directory / "log").open("w") as log:
        process = await asyncio.create_subprocess_exec(program("prometheus"), *flags, cwd=directory, stderr=log)

    async def query(expression: str) -> list[Any]:
        assert process.returncode is None, (directory / "log").read_text()
        with suppress(aiohttp.ClientConnectionError):  # still starting
            async with session.get("/api/v1/query", params={"query": expression}) as response:
                if response.status != 503:
                    assert response.ok, f"{expression}: {await response.text()}"
                    return list((await response.json())["data"]["result"])
        return []

    try:
        async with aiohttp.ClientSession(f"http://{address}") as session:
            yield query
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def start_workload(probe: Probe) -> None:
    """A running job with a GPU under a quota, and a job that waits for GPUs."""
    limits = [{"Region": "global", "RegionLimit": {"MemoryMB": 1000}}]
    await probe.call("PUT", "/v1/quota", {"Name": "small", "Limits": limits})
    await probe.call("PUT", "/v1/namespace", {"Name": "team", "Quota": "small"})
    for name, count in (("train", 1), ("large", 8)):
        job = sleeper(name, Namespace="team")
        job["TaskGroups"][0]["Tasks"][0]["Resources"]["Devices"] = [{"Name": "nvidia/gpu", "Count": count}]
        await probe.run(job)


@pytest.mark.slow
@pytest.mark.parametrize("servers", [3])
async def test_alerts_fire_and_every_query_has_data(
    probe: Probe, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program("prometheus")
    FakeNvml(tmp_path / "nvml", 2).load(monkeypatch)
    cluster, ports = probe.cluster, {2: free_port(), 3: free_port()}
    for server_id, port in ports.items():
        cluster.servers[server_id].spawn("server", partial(serve, cluster.servers[server_id], "127.0.0.1", port))
    targets = [cluster.address.removeprefix("http://"), *(f"127.0.0.1:{port}" for port in ports.values())]

    async with prometheus(tmp_path / "prometheus", targets) as query:

        async def has_data(*expressions: str) -> None:
            deadline = asyncio.get_running_loop().time() + TIMEOUT
            for expression in expressions:
                while not await query(expression):
                    assert asyncio.get_running_loop().time() < deadline, f"no data for {expression}"
                    await asyncio.sleep(0.2)

        await lead(probe, 1)
        cluster.start_scheduler("scheduler")
        await probe.node("n1")
        await start_workload(probe)
        await has_data(f'min_over_time(up{{instance="{targets[2]}"}}[1s]) == 1', "nomad_client_allocs_crashed")
        assert not await query('ALERTS{alertname="OrchTaskCrashLoop"}')
        cluster.servers[2].vitals = Vitals(disk_free=1, disk_size=1 << 40, certificate_file="a", certificate_expiry=1)
        cluster.servers[2].trouble = "its clock is wrong"
        of_findings = ("OrchServerDiskFilling", "OrchCertificateExpiring", "OrchServerDegraded")
        await has_data(*(f'ALERTS{{alertname="{name}", alertstate="firing", server="2"}}' for name in of_findings))

        while not await query('ALERTS{alertname="OrchServerOverloaded", alertstate="firing", namespace="team"}'):
            await reject_a_request(cluster.servers[2], "team")

        forever = {"RestartPolicy": {"Attempts": 1000, "Delay": SECOND // 2, "Interval": HOUR, "Mode": "fail"}}
        await probe.run(job_of("flaky", shell_task("exit 2"), group=forever))
        await has_data('ALERTS{alertname="OrchTaskCrashLoop", alertstate="firing", exported_job="flaky"}')
        assert not await query('ALERTS{alertname="OrchTaskCrashLoop", exported_job!="flaky"}')

        local = [expression for expression in ALERTS.values() if "federation" not in expression]
        without_thresholds = [re.sub(r" (==|>=?) [\d.]+$", "", expression) for expression in local]
        await has_data(*QUERIES, *without_thresholds)
        for title, value in (("Nodes ready", 1), ("Jobs waiting", 1)):  # three servers must not count three times
            (target,) = next(panel["targets"] for panel in PANELS if panel["title"] == title)
            await has_data(f"({target['expr'].replace('$namespace', '.*')}) == {value}")

        await cluster.end_server(3)
        await has_data(
            f'ALERTS{{alertname="OrchServerUnreachable", alertstate="firing", instance="{targets[2]}"}}',
            'ALERTS{alertname="OrchServerUnhealthy", alertstate="firing", server="3"}',
            'ALERTS{alertname="OrchNoFailureTolerance", alertstate="firing"}',
        )
        await cluster.end_server(2)
        await has_data('ALERTS{alertname="OrchNoLeader", alertstate="firing"}')
        for server_id in ports:  # the node needs a quorum to report that its tasks have stopped
            cluster.start_server(server_id)
