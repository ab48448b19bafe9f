"""A site for each test module. Only the sizes of the pools differ from production."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from orch.model.util.sizes import MIB
from orch.server.api.connections import connection_limits
from tests.common.limits.site import CLIENT_SLOTS, DISK_MB, SLOTS, Site
from tests.support.disk import small_disk
from tests.support.docker import PrivateDaemon
from tests.support.threaded_cluster import threaded_cluster

SIZES = {
    "orch.node.rpc.stream_rpc.MAX_FLOWS": SLOTS,
    "orch.node.rpc.stream_rpc.MAX_FORWARDS": SLOTS,
    "orch.server.run_data.gateway.MAX_CONNECTIONS": SLOTS,
    "orch.common.run_data.disk.RESERVED_BYTES": 10 * MIB,
    "orch.server.run_data.upkeep.LOW_BYTES": 0,
    "orch.node.runtime.MAX_WORKERS": 32,
    "orch.server.history.keeper.ROUND_SECONDS": 0.1,
}


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        for name, size in SIZES.items():
            patch.setattr(name, size)
        patch.setitem(connection_limits.ConnectionLimiter.__init__.__kwdefaults__, "max_per_client", CLIENT_SLOTS)
        disk = stack.enter_context(small_disk(tmp_path_factory.mktemp("pools") / "disk", DISK_MB))
        subprocess.run(["mount", "-o", "remount,nr_inodes=10000", disk], check=True)
        options = {"driver.allowlist": "raw_exec,python", "network_interface": "lo", "upload_cache_mb": "4"}
        options |= {"cpu_total_compute": "20000", "memory_total_mb": "8000"}
        options |= {"gc_max_allocs": "4", "gc_disk_usage_threshold": "100", "gc_inode_usage_threshold": "100"}
        if shutil.which("dockerd"):
            images = stack.enter_context(small_disk(disk.with_name("images"), 60))
            daemon = stack.enter_context(PrivateDaemon(data_root=images))
            options |= {"driver.allowlist": "raw_exec,python,docker", "docker.endpoint": daemon.address}
        server_options = {"acl_enabled": "1", "http_body_memory_mb": "64"}
        yield Site(stack.enter_context(threaded_cluster(disk, server_options=server_options, options=options)), disk)


@pytest.fixture
def site(running: Site, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    running.patch = monkeypatch
    with ExitStack() as running.held:
        yield running
    running.purge()
