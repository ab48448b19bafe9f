"""The recipe for Ray with TLS in docs/security.md, run as it is written."""

from __future__ import annotations

import os
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.one_server import Cluster
from tests.support.ray_cluster import BIN, RayCluster
from tests.support.secured import job_of, shell_task
from tests.support.wait import wait_until


def _run_recipe(directory: Path) -> dict[str, str]:
    """The environment variables that the recipe exports."""
    page = (Path(__file__).parents[2] / "docs/security.md").read_text().partition("## Ray with TLS")[2]
    script = re.findall(r"```bash\n(.*?)```", page, re.S)[0].replace("/etc/orch", str(directory))
    environment = {"PATH": f"{BIN}:{os.environ['PATH']}"}
    done = subprocess.run(["sh", "-ec", f"{script}\nenv"], env=environment, capture_output=True, text=True, check=True)
    return dict(re.findall(r"^(RAY_\w+)=(.*)$", done.stdout, re.M))


@pytest.mark.slow
@pytest.mark.timeout(420)
def test_a_cluster_runs_on_ray_with_tls(tmp_path: Path) -> None:
    variables = _run_recipe(tmp_path)
    ray = RayCluster(Path(tempfile.mkdtemp(prefix="r", dir="/tmp")))
    ray.environment |= variables
    try:
        ray.start("a")
        context = ssl.create_default_context(cafile=variables["RAY_TLS_CA_CERT"])
        context.load_cert_chain(variables["RAY_TLS_SERVER_CERT"], variables["RAY_TLS_SERVER_KEY"])
        context.set_alpn_protocols(["h2"])
        with socket.create_connection(("127.0.0.1", ray.port)) as plain:
            context.wrap_socket(plain, server_hostname="127.0.0.1").close()  # raises unless Ray speaks TLS
        cluster = Cluster(ray, tmp_path / "data")
        cluster.up()
        wait_until(lambda: cluster.call("/v1/var/nomad/jobs/j", {"Items": {"k": "v1"}}), "a variable", timeout=60)
        template = {"EmbeddedTmpl": '{{with nomadVar "nomad/jobs/j"}}{{.k}}{{end}}', "DestPath": "local/k"}
        task = shell_task(f"cp local/k {tmp_path}/seen", Templates=[template])
        assert cluster.call("/v1/jobs", {"Job": job_of("j", task, Type="batch")})
        seen = tmp_path / "seen"
        wait_until(lambda: seen.exists() and seen.read_text() == "v1", "the task to get its variable", timeout=120)
        passed = {one["ID"] for one in cluster.call("/v1/operator/hardening") if one["Passed"]}
        assert {"ray-auth", "ray-tls"} <= passed
    finally:
        ray.orch("down", "--address", ray.address, "--stop-tasks")
        ray.kill()
        shutil.rmtree(ray.folder, ignore_errors=True)
