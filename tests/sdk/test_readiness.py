"""The health of service instances: in the job's health, in listings and in templates."""

from __future__ import annotations

import re
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from typing import Final

import pytest

from orch.cli.main import main
from orch.model.values import SECOND
from orch.node.health.checks import CheckResult
from orch.node.health.services import _output
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle
from tests.support.secured import job_of, shell_task
from tests.support.threaded_cluster import ThreadedCluster, threaded_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

EXAMPLE: Final = str(Path(__file__).parents[2] / "examples" / "model_server.hcl")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ThreadedCluster]:
    with threaded_cluster(tmp_path_factory.mktemp("readiness"), network_interface="lo") as found:
        yield found


@pytest.fixture(autouse=True)
def _at(cluster: ThreadedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORCH_ADDR", cluster.address)
    monkeypatch.setenv("NO_COLOR", "1")


def test_a_failing_check_shows_everywhere(
    cluster: ThreadedCluster, tmp_path: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def shown(*words: str) -> str:
        capfd.readouterr()
        assert main(words, program="orch") == 0
        return capfd.readouterr().out

    client, page = Client(cluster.address), tmp_path / "ok"
    page.touch()
    check = {"Name": "alive", "Type": "http", "Path": "/ok", "Interval": SECOND, "Timeout": SECOND}
    group = {
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": "api", "Provider": "nomad", "PortLabel": "http", "Checks": [check]}],
    }
    text = 'passing: {{ len (nomadService "api|passing") }} of {{ len (nomadService "api") }}'
    template = {"EmbeddedTmpl": text, "DestPath": "local/count", "ChangeMode": "noop"}
    server = f"exec {sys.executable} -m http.server -b 127.0.0.1 -d {tmp_path} $NOMAD_PORT_http"
    client.put("/v1/jobs", {"Job": job_of("api", shell_task(server, Templates=[template]), group=group)})
    job = JobHandle(client, "api")
    wait_until(lambda: client.service("api", passing=True) and job.health()["Status"] == "healthy", "the check to pass")
    rendered = cluster.parts.nodes["n1"].client.runner(job.allocations()[0]["ID"]).folders.root / "t/local/count"
    wait_until(lambda: rendered.read_text() == "passing: 1 of 1", "the template to list the instance")

    page.unlink()
    wait_until(lambda: job.health()["Status"] == "degraded", "the check to fail")
    (problem,) = job.health()["Problems"]
    assert (problem["Kind"], 'check "alive" of service "api"' in problem["Message"]) == ("failing check", True)
    assert "404" in problem["Message"]
    wait_until(lambda: not client.service("api", passing=True), "the instance to be left out")
    assert [one["Health"] for one in client.get("/v1/service/api").data] == ["failing"]
    wait_until(lambda: rendered.read_text() == "passing: 0 of 1", "the template to drop the instance")
    assert main(("service", "info", "other"), program="orch") == 1
    assert "No registration" in shown("service", "info", "-passing", "api")
    assert f"Problems\napi.g[0] (failing check): {problem['Message'].rstrip()}\n" in shown("job", "status", "api")
    screen = shown("status")
    assert screen.startswith("Cluster  1 server; nodes: 1 ready; jobs: 1 degraded\n")
    assert "api is degraded: api.g[0] (failing check)" in screen and "\napi  degraded " in screen
    assert 'check "alive"' in shown(*screen.partition("\n    orch ")[2].partition("\n")[0].split())

    def runs() -> int:
        (result,) = client.get(f"/v1/client/allocation/{problem['AllocID']}/checks").data.values()
        return int(result["Timestamp"])

    first, indexes = runs(), (client.get("/v1/service/api").meta.index, job.allocations()[0]["ModifyIndex"])
    wait_until(lambda: runs() >= first + 2, "the check to fail twice more")
    assert (client.get("/v1/service/api").meta.index, job.allocations()[0]["ModifyIndex"]) == indexes
    page.touch()
    wait_until(lambda: job.health()["Status"] == "healthy", "the check to pass again")
    job.stop(purge=True)


def test_a_check_that_fails_before_its_task_has_started_says_so(cluster: ThreadedCluster) -> None:
    check = {"Name": "alive", "Type": "tcp", "Interval": SECOND, "Timeout": SECOND}
    group = {
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Services": [{"Name": "blocked", "Provider": "nomad", "PortLabel": "http", "Checks": [check]}],
    }
    template = {"EmbeddedTmpl": '{{ with nomadVar "nomad/jobs/blocked" }}{{ end }}', "DestPath": "local/x"}
    job = JobHandle(Client(cluster.address), "blocked")
    job.client.put("/v1/jobs", {"Job": job_of("blocked", shell_task("true", Templates=[template]), group=group)})
    expected = re.compile(r'task "t" has not started \(.*nomad/jobs/blocked.*\), so check "alive"')
    wait_until(lambda: any(expected.match(one["Message"]) for one in job.health()["Problems"] or ()), "the cause")
    job.stop(purge=True)


def test_a_failing_check_names_the_status_that_its_body_lacks() -> None:
    assert _output(CheckResult(id="c", mode="", status="failure", status_code=404, output="no")) == "status 404: no"


def test_an_update_under_load_loses_no_request(cluster: ThreadedCluster) -> None:
    client, done, answers = Client(cluster.address), threading.Event(), Counter[bytes]()

    def load() -> None:
        """Like Traefik, this client takes every listed instance."""
        while not done.wait(0.05):
            listed = client.service("model")
            assert listed, "no instance is listed"
            for one in listed:
                connection = HTTPConnection(one["Address"], one["Port"], timeout=10)
                try:
                    connection.request("GET", "/")
                    answers[connection.getresponse().read()] += 1
                finally:
                    connection.close()

    def deploy(version: int) -> int:
        return main(("job", "run", "-var", f"version={version}", "-var", "load_seconds=1", EXAMPLE), program="orch")

    assert deploy(1) == 0
    with ThreadPoolExecutor(1) as pool:
        loading = pool.submit(load)
        try:
            assert deploy(2) == 0
        finally:
            done.set()
        loading.result()
    assert answers.keys() == {b"1", b"2"}
