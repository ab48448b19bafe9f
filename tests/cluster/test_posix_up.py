"""`orch up` and `orch down` on the portable POSIX backend, used as on a Mac."""

from __future__ import annotations

import sys
import tempfile
from contextlib import chdir
from pathlib import Path

import pytest

from tests.support.portable_backend import without_linux
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster
from tests.support.up_and_down import check_up_and_down

pytestmark = pytest.mark.extended


def test_a_task_runs_and_survives_down_and_up(tmp_path: Path) -> None:
    port, data = free_port(), tmp_path / "data"

    def orch(*words: str) -> str:
        done = ray.orch(*words, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    with tempfile.TemporaryDirectory(dir="/tmp") as short, without_linux(tmp_path) as portable, chdir(tmp_path):
        ray = RayCluster(Path(short))
        ray.environment = {**portable, **ray.environment, "PYTHONPATH": portable["PYTHONPATH"]}
        ray.environment["ORCH_ADDR"] = f"http://127.0.0.1:{port}"
        flags = (f"-http-port={port}", f"-data-dir={data}", f"-option=docker.endpoint=unix://{short}/none")
        try:
            ray.start("a")
            check_up_and_down(orch, sys.executable, tmp_path, data, *flags)
        finally:
            ray.kill()
