"""Shared test setup: Hypothesis tries new examples in each local run and fixed examples in CI."""

from __future__ import annotations

import gc
import logging
import os
import signal
import sys
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, settings

from orch.storage.wal import WriteAheadLog
from tests.support import wait
from tests.support.metadata import serve_no_cloud
from tests.support.ports import refusing_address

# Inherited by every process that a test starts, so that no test reaches a real metadata service or Consul agent.
_METADATA = serve_no_cloud()
os.environ.update(
    ORCH_CLOUD_METADATA_URL=f"http://{_METADATA}",
    AWS_EC2_METADATA_SERVICE_ENDPOINT=f"http://{_METADATA}",
    AWS_METADATA_ENDPOINT=f"http://{_METADATA}",
    GCE_METADATA_HOST=_METADATA,
    GCE_METADATA_IP=_METADATA,
    ORCH_CONSUL_ADDR=refusing_address(),
    ORCH_CONTEXT="none",  # nor the cluster of the developer's own context
)

# No per-example deadline, so that a busy machine fails no test (pytest's timeout covers the whole test).
settings.register_profile("orch", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("ci", settings.get_profile("orch"), derandomize=True)
settings.load_profile("ci" if os.environ.get("CI") else "orch")

# A background job ignores SIGINT and SIGQUIT, and under nohup SIGHUP. Tested programs must not inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)
for _number in (signal.SIGHUP, signal.SIGQUIT) if os.name == "posix" else ():
    if signal.getsignal(_number) == signal.SIG_IGN:
        signal.signal(_number, lambda *_: None)

gc.set_threshold(50_000, 20, 20)  # as in orch's own processes
wait.max_backoff = 0.05  # many conditions send a request, and take CPU time from the work that they wait for
# A server reads a whole log segment when it starts. Servers in other processes keep the real segment size.
WriteAheadLog.__init__.__kwdefaults__["segment_bytes"] = 4 << 20


class _Loggers(dict):
    """Pytest 9.2 iterates over all loggers before each phase of a test, while a cluster's thread may add a logger."""

    def values(self):
        return self.copy().values()


logging.root.manager.loggerDict = _Loggers(logging.root.manager.loggerDict)

_SHARED_LANES = {
    "ray": (
        "tests/actors/rpc/test_on_ray.py", "tests/campaign/", "tests/cluster/", "tests/ledger/", "tests/survival/",
        "tests/procedures/", "tests/test_ray_tls.py", "tests/test_tls.py",
    ),
    "docker": (
        "tests/drivers/", "tests/hosts/test_forwarding.py", "tests/platform/", "tests/runtime/consul/test_mesh.py",
        "tests/runtime/csi/", "tests/runtime/networking/", "tests/runtime/test_", "tests/pools/",
    ),
}  # fmt: skip
"""The tests that start a Ray cluster, and those that use a container daemon or the host's bridge."""
_EXTENDED_LANES = {
    "ray": ("tests/deploy/test_pod.py", "tests/windows/"),
    "second-ray": (
        "tests/survival/", "tests/procedures/", "tests/ledger/", "tests/test_benchmarks.py", "tests/campaign/",
    ),
    "guest": ("tests/drivers/test_guest.py",),
    "docker": (
        "tests/devices/", "tests/sdk/test_image.py", "tests/scenarios/test_documented.py",
        "tests/scenarios/test_documented_containers.py",
    ),
}  # fmt: skip
"""These take precedence for extended tests, whose clusters would take hours one after another."""
_FIRST_LANES = (
    "ray", "second-ray", "guest", "docker", "metrics", "sim", "sdk", "vectors", "api", "ui", "actors", "runtime", "cli",
    "manual", "federation", "multiregion", "scenarios", "history",
)  # fmt: skip
"""The long lanes start first, so that the run does not end with one busy worker.

`metrics` and `sim` patch orch's classes, so they get workers in which no session's cluster runs yet.
"""
_EXTENDED_TIMEOUT = 3600
_EXTENDED_PATIENCE = 3
"""Extended tests share the cores with a second cluster or an emulated guest."""


def _lane(item: pytest.Item) -> str:
    lanes = list(_SHARED_LANES.items())
    if item.get_closest_marker("extended"):
        lanes = [*_EXTENDED_LANES.items(), *lanes]
    shared = (lane for lane, paths in lanes if item.nodeid.startswith(paths))
    return next(shared, item.nodeid.removeprefix("tests/").partition("/")[0].partition(".")[0])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--lane", help="run only the tests of this lane, such as ray or docker")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """With `--dist loadgroup`, one worker runs the tests of a lane in order, and then takes the next lane.

    So one docker daemon exists at a time, and one Ray cluster for each Ray lane. Every other package is a lane of its
    own, which keeps its tests on the cluster that they share.
    """
    if lane := config.getoption("lane"):
        config.hook.pytest_deselected(items=[item for item in items if _lane(item) != lane])
        items[:] = [item for item in items if _lane(item) == lane]
    for item in items:
        if item.get_closest_marker("extended"):
            item.add_marker(pytest.mark.timeout(config.getoption("timeout") or _EXTENDED_TIMEOUT), append=False)
    if not config.getoption("loadgroup", False):
        return
    ranks = {lane: rank for rank, lane in enumerate(_FIRST_LANES)}
    items.sort(key=lambda item: ranks.get(_lane(item), len(ranks)))
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_lane(item)))


def pytest_collection_finish() -> None:
    """The test modules are never garbage, so the garbage collector need not scan them again and again."""
    gc.collect()
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    wait.patience = _EXTENDED_PATIENCE if item.get_closest_marker("extended") else 1
    # A scheduler that reloads its view must not scan pytest's whole heap: here the servers share its event loop.
    if scheduler := sys.modules.get("orch.actors.scheduler"):
        scheduler.gc = SimpleNamespace(collect=gc.collect, freeze=gc.freeze, unfreeze=lambda: None)
