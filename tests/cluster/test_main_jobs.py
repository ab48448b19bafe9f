"""One real Ray cluster runs a job file, a script, a function and an endpoint. None of this needs root."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.ray_cluster import BIN, RayCluster

pytestmark = pytest.mark.slow

SCRIPT = """
import pathlib, sys
pathlib.Path("out").mkdir(exist_ok=True)
pathlib.Path("out/model").write_text(sys.argv[1])
print("trained")
"""
FUNCTION = """
import orch

@orch.function(cpu=100, memory="200MiB")
def square(number):
    return number * number

print(square.submit(7).result(120), square.map(range(4)).results(120))
"""
SMALL = ("-cpus", "0.1", "-memory", "200MiB")


@pytest.fixture(scope="module")
def environment():
    """The variables of a user whose cluster came from `ray start` and `orch up`."""
    with tempfile.TemporaryDirectory(prefix="orch-") as directory:
        ray = RayCluster(Path(directory))
        port = free_port()
        try:
            ray.start("a")
            ports = (f"-http-port={port}", f"-server-option=ingress.port={free_port()}")
            started = ray.orch("up", "-raw-exec", f"-data-dir={directory}/data", *ports)
            assert started.returncode == 0, started.stderr
            yield {**ray.environment, "ORCH_ADDR": f"http://127.0.0.1:{port}"}
        finally:
            ray.orch("down", "-stop-tasks")
            ray.kill()


@pytest.fixture
def run(environment, tmp_path):
    def run(*command):
        done = subprocess.run(
            command, cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def test_a_job_file_runs_to_its_end(run):
    run(BIN / "orch", "job", "run", ROOT / "examples" / "sum.hcl")
    run(sys.executable, "-c", "import orch; orch.job('sum').wait('complete', timeout=120)")
    assert "the sum is 500500" in run(BIN / "orch", "job", "logs", "sum")


def test_a_script_prints_and_returns_its_outputs(run, tmp_path):
    (tmp_path / "train.py").write_text(SCRIPT)
    assert run(BIN / "orch", "run", *SMALL, "-output", "out", "train.py", "weights") == "trained\n"
    assert (tmp_path / "out" / "model").read_text() == "weights"


def test_a_function_returns_its_values(run, tmp_path):
    (tmp_path / "squares.py").write_text(FUNCTION)
    assert run(sys.executable, "squares.py") == "49 [0, 1, 4, 9]\n"


def test_an_endpoint_responds_at_its_url(run, tmp_path):
    (tmp_path / "greeting").write_text("hello")
    server = "exec python -m http.server --bind 127.0.0.1 $PORT"
    has_bridge = json.loads(run(BIN / "orch", "operator", "api", "/v1/ingress"))["HasBridge"]
    network = [] if has_bridge else ["-network=host"]
    url = run(BIN / "orch", "serve", "-name", "files", *network, *SMALL, "--", "sh", "-c", server).strip()
    headers = {"Authorization": f"Bearer {run(BIN / 'orch', 'endpoint', 'token', 'files').strip()}"}
    with build_opener(ProxyHandler({})).open(Request(f"{url}/greeting", headers=headers), timeout=60) as response:
        assert response.read() == b"hello"
