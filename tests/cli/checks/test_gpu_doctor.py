"""`orch doctor -gpu` runs a real task, with and without a CUDA library."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from orch.cli.checks.gpu_doctor import Result, check_gpus
from orch.sdk.client.sync_client import Client
from tests.support.cluster import local_cluster
from tests.support.nvml import FakeNvml


@pytest.mark.slow
async def test_the_check_reports_whether_cuda_works(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    FakeNvml(tmp_path / "nvml", 2).load(monkeypatch)
    (tmp_path / "python3").write_text(f'#!/bin/sh\nLD_LIBRARY_PATH={tmp_path} exec {sys.executable} "$@"\n')
    (tmp_path / "python3").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    async with local_cluster(tmp_path, http=True, options={"driver.denylist": "exec,docker,podman"}) as cluster:
        client = Client(cluster.address)
        missing, *others = await asyncio.to_thread(list[Result], check_gpus(client))
        assert missing.passed is False
        assert "CUDA fails with driver raw_exec on node n1: the task cannot load the NVIDIA" in missing.text
        assert [result.passed for result in others] == [None] * 3
        build = [
            "cc",
            "-std=gnu23",
            "-shared",
            "-fPIC",
            "-o",
            tmp_path / "libcuda.so.1",
            Path(__file__).with_name("fake_cuda.c"),
        ]
        await asyncio.to_thread(subprocess.run, build, check=True)
        works, *_ = await asyncio.to_thread(list[Result], check_gpus(client))
        assert works == Result(True, "CUDA works with driver raw_exec on node n1")
        assert list(cluster.server.state().jobs()) == []
        for connection in client._idle:
            connection.close()
