"""Results of functions outlast the loss of every Ray process."""

import subprocess
import sys
from pathlib import Path

import pytest

import orch
from tests.support.one_server import one_server
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]
READER = (
    "import orch, sys; orch.connect(sys.argv[1]); print(*(orch.job(id).result(timeout=240) for id in sys.argv[2:]))"
)


def test_another_process_reads_results_after_all_of_ray_was_killed(tmp_path):
    with one_server(tmp_path / "data", "a") as cluster:
        address = f"http://127.0.0.1:{cluster.port}"
        remote = orch.function(cluster=orch.Cluster(orch.Client(address)), cpu=100, memory="200MiB")

        @remote
        def when_told():
            import os
            import time

            print("waiting")
            while not Path(os.environ["NOMAD_TASK_DIR"], ".orch/go").exists():
                time.sleep(0.1)
            print("returning")
            return "running"

        finished, running = remote(str).submit("finished"), when_told.submit()
        held = remote(str).options(after=[running]).submit("held")
        assert finished.result(240) == "finished"
        assert next(running.logs(follow=True)) == "waiting"
        directory = tmp_path / "data/node-a/alloc" / running.allocations()[0]["ID"]

        cluster.ray.kill()
        (directory / "main/local/.orch/go").touch()
        log = directory / "alloc/logs/main.stdout.0"
        wait_until(lambda: "returning" in log.read_text(), "the call to return without Ray", timeout=120)
        cluster.ray.start("a")
        up = ("up", "--address", cluster.ray.address, "--raw-exec", "--data-dir", str(cluster.data_dir))
        up += ("--http-port", str(cluster.port))
        wait_until(lambda: cluster.ray.orch(*up, timeout=300).returncode == 0, "orch to start again", timeout=300)

        command = [sys.executable, "-c", READER, address, finished.id, running.id, held.id]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600)
        assert done.stdout == "finished running held\n", done.stderr
        assert len(running.allocations()) == 1
