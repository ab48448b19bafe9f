"""The manual's job files and client examples run on a real cluster; jobs that cannot run here are planned."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from joserfc import jwk, jwt

from orch.cli.main import main
from orch.model.values import MINUTE
from tests.manual.fragments import FRAGMENT_WRAPPERS
from tests.support.manual.examples import example, examples
from tests.support.manual.shell import Shell, cluster_shell, require_driver
from tests.support.paths import ROOT
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

SERVER = "echo ok > health; echo serving; exec python3 -m http.server --bind 127.0.0.1 $NOMAD_HOST_PORT_http"
RESIZE = """public class Resize {
    public static void main(String[] args) {
        System.out.println(new java.io.File(args[0]).length() + " bytes for " + args[1]);
    }
}"""


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    """Three nodes, and a web server for the shell's directory in place of example.com."""
    with cluster_shell(tmp_path_factory.mktemp("manual"), nodes=3, network_interface="lo") as made:
        files = ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=made.directory))
        threading.Thread(target=files.serve_forever, daemon=True).start()
        made.replacements["https://example.com"] = f"http://127.0.0.1:{files.server_port}"
        yield made
        files.shutdown()
        files.server_close()


def run_job(shell: Shell, source: str) -> None:
    shell.write("job.hcl", source)
    shell.run("orch job run -detach job.hcl")


def batch_job(name: str, fragment: str, script: str, shell: Shell) -> None:
    """Run `script` in a task that contains the fragment."""
    source = FRAGMENT_WRAPPERS["a task"].replace('job "j" {', f'job "{name}" {{\ntype = "batch"') % fragment
    shell.submit(source, script=script)


def test_every_job_is_planned(shell: Shell, capfd: pytest.CaptureFixture[str]) -> None:
    """A plan downloads and starts nothing. Jobs for other regions are left to the tests of federation."""
    sources = {str(one): one.text for one in examples() if one.is_job}
    sources |= {path.name: path.read_text() for path in (ROOT / "examples").glob("*.hcl")}
    for place, source in sources.items():
        if re.search(r"^  (multiregion|region)\b|\bregions *=", source, re.MULTILINE):
            continue
        for kind, name in re.findall(r'^  (namespace|node_pool) *= "([\w-]+)"', source, re.MULTILINE):
            if name not in ("default", "all"):
                shell.client.put(f"/v1/{kind.replace('_', '/')}/{name}", {"Name": name})
        (shell.directory / "planned.hcl").write_text(source)
        for name in re.findall(r'^ +inputs *= \["([\w-]+):', source, re.MULTILINE):  # a plan pins its inputs
            shell.run(f"orch data put {name} planned.hcl")
        code = main(("job", "plan", "-address", shell.cluster.address, str(shell.directory / "planned.hcl")))
        assert code in (0, 1), f"{place}: {capfd.readouterr()}"


def test_the_opening_example_of_the_metrics_page(shell: Shell) -> None:
    assert "nomad_orch_loop_lag" in shell.run(example("reference/metrics.md", "curl"))


def test_the_job_of_the_drivers_page(shell: Shell) -> None:
    require_driver(shell, "exec")
    run_job(shell, example("reference/drivers.md", 'job "kernel"'))
    shell.logs("kernel", "Linux")


def test_the_web_service_and_the_clients_that_read_it(shell: Shell) -> None:
    """The service's image is a placeholder, so a local web server replaces the container."""
    source = example("jobs.md", 'job "web"').replace('"docker"', '"raw_exec"').replace("{ to = 8080 }", "{}")
    config = f'config {{\ncommand = "/bin/sh"\nargs = ["-c", "{SERVER}"]\n}}'
    source = re.sub(r"config \{.*?\}", config, source, flags=re.DOTALL).replace('"10s"', '"1s"')
    shell.write("web.hcl", source.replace("update {", 'update {\nmin_healthy_time = "1s"'))
    shell.run("orch job run web.hcl")
    command = ["bash", "-c", "exec orch job logs -f web"]
    with subprocess.Popen(command, env=shell.environment, stdout=subprocess.PIPE, text=True) as following:
        try:
            assert any("serving" in line for line in following.stdout)
        finally:
            following.kill()
    wait_until(lambda: len({one["NodeID"] for one in shell.client.service("web")}) == 3, "an instance on each node")
    check_proxy_template(shell)
    check_command_line_clients(shell)
    check_python_clients(shell)
    shell.run("orch job stop -detach web")


def check_proxy_template(shell: Shell) -> None:
    shell.run("orch var put nomad/jobs/proxy 'password=two words'")
    script = 'cat local/conf.d/upstream.conf; echo "password: $PASSWORD"; exec sleep 600'
    shell.submit(example("reference/templates.md", 'job "proxy"'), script=script)
    output = shell.logs("proxy", "password: two words", "running")
    assert {f"  server {one['Address']}:{one['Port']};" for one in shell.client.service("web")} < {*output.splitlines()}
    shell.run("orch job stop -detach proxy")


def check_command_line_clients(shell: Shell) -> None:
    link = example("reference/clients.md", "ln -s").replace("/usr/local/bin", ".")
    assert "web" in shell.run(f'{example("reference/clients.md", "orch context env")}PATH="$PWD:$PATH"\n{link}')
    assert (
        "/v1/jobs" in json.loads(shell.run(example("reference/clients.md", "openapi.json") + "cat orch.json"))["paths"]
    )
    shell.run("orch job run -output web.hcl > web.json")
    write = example("reference/clients.md", "orch context env") + example("reference/clients.md", "Idempotency-Key")
    first, repeated = (json.loads(shell.run(write)) for _ in range(2))
    assert first["EvalID"] and first["EvalID"] == repeated["EvalID"]
    batch_job("task-api", "identity { env = true }", example("reference/clients.md", "--unix-socket"), shell)
    shell.logs("task-api", '"web"')


def check_python_clients(shell: Shell) -> None:
    host, port = shell.cluster.address.removeprefix("http://").split(":")
    source = example("reference/clients.md", "import nomad").replace("10.0.0.1", host).replace("4646", port)
    shell.write("third_party.py", source)
    assert "web running" in shell.run("python third_party.py")
    shell.write("own.py", example("reference/clients.md", "client.drain_node") + "    break\n")
    assert re.match(r"web running\n.*'Running'", shell.run("python own.py"))
    (drained,) = (node for node in shell.client.nodes() if node["SchedulingEligibility"] == "ineligible")
    shell.client.put(f"/v1/node/{drained['ID']}/drain", {"DrainSpec": None, "MarkEligible": True})


def test_the_batch_job_counts_the_lines_of_its_artifact(shell: Shell) -> None:
    require_driver(shell, "exec")
    shell.run("seq 7 > numbers; tar czf data.tar.gz numbers")
    run_job(shell, example("jobs.md", 'job "report"'))
    assert shell.run(f"orch alloc fs {shell.allocation('report', 'complete')} alloc/data/lines.txt").startswith("7 ")


def test_the_python_job_imports_numpy(shell: Shell) -> None:
    run_job(shell, example("reference/job-examples.md", 'job "versions"'))
    shell.logs("versions", pytest.importorskip("numpy").__version__)


def test_a_job_runs_after_its_dependency(shell: Shell) -> None:
    shell.write("after.py", example("jobs.md", "after=[prepare]"))
    shell.run("python after.py")
    first, second = (
        shell.client.get(f"/v1/allocation/{shell.allocation(job, 'complete')}").data for job in ("prepare", "evaluate")
    )
    finished, started = first["TaskStates"]["main"]["FinishedAt"], second["TaskStates"]["main"]["StartedAt"]
    assert datetime.fromisoformat(finished) < datetime.fromisoformat(started)


def test_a_job_with_a_time_limit(shell: Shell) -> None:
    require_driver(shell, "exec")
    run_job(shell, example("reference/queue.md", "max_run_duration").replace('job "evaluate"', 'job "limited"'))
    alloc = shell.client.get(f"/v1/allocation/{shell.allocation('limited', 'complete')}").data
    assert alloc["Job"]["TaskGroups"][0]["MaxRunDuration"] == 20 * MINUTE


def test_quotas_and_usage(shell: Shell) -> None:
    shell.write("team.hcl", example("quotas.md", "region_limit"))
    assert "64000" in shell.run(example("quotas.md", "orch quota apply"))
    shell.run(example("quotas.md", "orch namespace apply -weight") + example("quotas.md", "orch usage -since"))
    assert shell.client.get("/v1/namespace/training").data["Quota"] == "team"


def test_the_periodic_job_gets_its_node_name(shell: Shell) -> None:
    run_job(shell, example("jobs.md", 'job "backup"').replace("/usr/local/bin/backup", "/bin/echo"))
    shell.run("orch job periodic force -detach backup")
    shell.logs("backup", "--to n")


def test_the_parameterized_job_gets_its_payload_and_metadata(shell: Shell) -> None:
    if not shutil.which("javac"):
        pytest.skip("the example's jar is built with a JDK")
    require_driver(shell, "java")
    shell.write("Resize.java", RESIZE)
    shell.run("javac Resize.java; jar cfe resize.jar Resize Resize.class; printf photo > photo.jpg")
    run_job(shell, example("reference/job-examples.md", 'job "resize"'))
    shell.run("orch job dispatch -detach -meta user=u1 resize photo.jpg")
    shell.logs("resize", "5 bytes for u1")


def test_the_sysbatch_job_reports_from_every_node(shell: Shell) -> None:
    run_job(shell, example("reference/job-examples.md", 'job "disks"'))
    assert shell.run("orch job logs -f disks").count("Filesystem") == len(shell.cluster.nodes)


def test_the_host_volume_is_created(shell: Shell) -> None:
    shell.write("models.hcl", example("reference/job-examples.md", 'plugin_id = "mkdir"'))
    shell.run("orch volume create models.hcl")
    assert [(one["Name"], one["State"]) for one in shell.client.volumes()] == [("models", "ready")]


def test_a_variable_reaches_the_environment(shell: Shell) -> None:
    shell.run(example("jobs.md", "orch var put").replace("jobs/web", "jobs/secret"))
    batch_job("secret", example("jobs.md", "nomadVar").replace("jobs/web", "jobs/secret"), "echo $PASSWORD", shell)
    shell.logs("secret", "sesame")


def test_the_workload_identity_verifies_with_the_published_keys(shell: Shell) -> None:
    batch_job("identity", example("jobs.md", "nomad_bank.jwt"), "cat secrets/nomad_bank.jwt; echo ' end'", shell)
    keys = jwk.KeySet.import_key_set(shell.client.get("/.well-known/jwks.json").data)
    assert "bank.example.org" in jwt.decode(shell.logs("identity", " end").split()[0], keys).claims["aud"]


def test_the_job_files_in_examples(shell: Shell) -> None:
    """web.hcl needs a public image, and is only planned."""
    for name in ("sum", "workers", "clock"):
        run_job(shell, (ROOT / "examples" / f"{name}.hcl").read_text())
    shell.run("orch job periodic force -detach clock")
    shell.logs("sum", "the sum is 500500")
    shell.logs("workers", "worker ", "running")
    shell.logs("clock", ":")
    shell.run("orch job stop -detach workers clock")
