"""Shared test setup: Hypothesis tries new examples in each local run and fixed examples in CI."""

from __future__ import annotations

import atexit
import functools
import gc
import itertools
import logging
import math
import os
import re
import shutil
import signal
import sys
import tempfile
import uuid
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from orch.common.platform import disk
from orch.common.platform.memory_tuning import freeze_heap
from orch.common.storage import keyring
from orch.common.storage.wal import WriteAheadLog
from orch.sdk.launch import transfers
from scripts.lanes import LANES, is_in_lane, lanes_of_file
from tests.support import wait
from tests.support.metadata import serve_no_cloud
from tests.support.ports import refusing_address

pytest.register_assert_rewrite("tests.support")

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
_STATES = Path(tempfile.mkdtemp(prefix="orch-states-"))
"""Has a state directory for each test, where `orch dev` keeps its data."""
_STATES.chmod(0o711)  # tasks of other users must reach their directories
atexit.register(shutil.rmtree, _STATES, ignore_errors=True)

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
transfers.QUIET_SECONDS = math.inf  # on a busy machine, even a small transfer would add its progress to stderr
# A server reads a whole log segment when it starts. Servers in other processes keep the real segment size.
WriteAheadLog.__init__.__kwdefaults__["segment_bytes"] = 4 << 20
# Generating an RSA key is the largest part of a cluster's start. So a process's root keys repeat after sixteen.
_signing_key = functools.cache(lambda _, generate=keyring.new_signing_key: generate())
_key_numbers = itertools.cycle(range(16))
keyring.new_signing_key = lambda: _signing_key(next(_key_numbers))


class _Loggers(dict):
    """Pytest 9.2 iterates over all loggers before each phase of a test, while a cluster's thread may add a logger."""

    def values(self):
        return self.copy().values()


logging.root.manager.loggerDict = _Loggers(logging.root.manager.loggerDict)

_SHARED_GROUPS = {
    "ray": (
        "tests/common/rpc/test_on_ray.py", "tests/campaign/", "tests/cluster/test_", "tests/ledger/",
        "tests/survival/", "tests/procedures/", "tests/named_data/test_real_pipeline.py",
        "tests/serving/test_real_model.py", "tests/serving/test_benchmark.py",
    ),
    "docker": (
        "tests/drivers/", "tests/sdk/test_forwarding.py", "tests/common/platform/", "tests/node/consul/test_mesh.py",
        "tests/node/csi/", "tests/node/networking/", "tests/node/test_", "tests/common/limits/",
        "tests/cli/test_programs.py", "tests/serving/test_endpoints.py", "tests/serving/test_serve.py",
    ),
    "multiregion": ("tests/core/operations/multiregion/",),
}  # fmt: skip
"""The tests that start a Ray cluster, those that use a container daemon or the host's bridge, and long subpackages."""
_FIRST_GROUPS = (
    "ray", "docker", "metrics", "sim", "sdk", "vectors", "server/api", "server/ui", "actors", "node", "cli",
    "manual", "core/regions", "multiregion", "scenarios", "server/history",
)  # fmt: skip
"""The long groups start first, so that the run does not end with one busy worker.

`metrics` and `sim` patch orch's classes, so they get workers in which no session's cluster runs yet.
"""
_WITH_MANY_SUBJECTS = (
    "tests/cluster/", "tests/common/", "tests/core/", "tests/model/", "tests/server/", "tests/sdk/",
    "tests/node/run_data/",
)  # fmt: skip
_OF_RAY_INTERNALS = ("tests/common/rpc/test_ray_internals.py", "tests/cluster/dev_ray/test_own_ray.py")
"""These start no cluster, but depend on the release of Ray."""
_EXTENDED_TIMEOUT = 1200
"""The budget of a whole lane."""
_SLOW_TIER = "slow and not extended"
_MARKS_SLOW = re.compile(rb"mark\.slow|\bJOURNEY\b|import \*")
"""What the text of each file with a slow test has. The slow tier's five workers import no other test files."""


def _subject(test_id: str) -> str:
    """The test's directory below `tests/`; in the packages with many subjects, two levels of directories."""
    directories = test_id.partition("::")[0].split("/")[1:-1]
    has_many_subjects = test_id.startswith(_WITH_MANY_SUBJECTS)
    return "/".join(directories[: 2 if has_many_subjects else 1])


def _group(item: pytest.Item) -> str:
    shared = (group for group, paths in _SHARED_GROUPS.items() if item.nodeid.startswith(paths))
    return next(shared, _subject(item.nodeid))


def _is_selected(config: pytest.Config, item: pytest.Item) -> bool:
    if (lane := config.getoption("lane")) is None:
        return True
    tests_ray = _group(item) == "ray" or item.nodeid.startswith(_OF_RAY_INTERNALS)
    return is_in_lane(lane, item.nodeid, is_extended=bool(item.get_closest_marker("extended")), tests_ray=tests_ray)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item):
    """With a token of Ray, a client asks its server for a proof, which the fake servers of other tests would count."""
    if _group(item) == "ray" or item.get_closest_marker("extended"):
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("RAY_AUTH_TOKEN", raising=False)
        patch.setenv("RAY_AUTH_TOKEN_PATH", "/nonexistent/auth_token")
        return (yield)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--lane", choices=list(LANES), help="run only the tests of this lane")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A lane or the slow tier does not import the test files that have none of its tests."""
    if not collection_path.match("test_*.py"):
        return None
    if config.getoption("markexpr") == _SLOW_TIER:
        return not _MARKS_SLOW.search(collection_path.read_bytes()) or None
    lane = config.getoption("lane")
    if lane is None or LANES[lane].repeats:
        return None
    return lane not in lanes_of_file(collection_path.relative_to(config.rootpath).as_posix()) or None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """One worker at a time imports a test file, so that only the first rewrites its assertions and compiles it."""
    if not isinstance(collector, pytest.Module) or not hasattr(collector.config, "workerinput"):
        return (yield)
    with collector.path.open("rb") as file:
        disk.lock(file.fileno(), wait=True)
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """With `--dist loadgroup`, one worker runs the tests of a group in order, and then takes the next group.

    So one docker daemon and one Ray cluster exist at a time. Every other package is a group of its own, which keeps
    its tests on the cluster that they share.
    """
    for path in {item.path for item in items if item.get_closest_marker("slow")}:
        assert _MARKS_SLOW.search(path.read_bytes()), f"the slow tier would miss {path}: extend `_MARKS_SLOW`"
    config.hook.pytest_deselected(items=[item for item in items if not _is_selected(config, item)])
    items[:] = [item for item in items if _is_selected(config, item)]
    for item in items:
        if item.get_closest_marker("extended"):
            longest = max([_EXTENDED_TIMEOUT, *(own.args[0] for own in item.iter_markers("timeout"))])
            item.add_marker(pytest.mark.timeout(config.getoption("timeout") or longest), append=False)
    if not config.getoption("loadgroup", False):
        return
    ranks = {group: rank for rank, group in enumerate(_FIRST_GROUPS)}
    items.sort(key=lambda item: ranks.get(_group(item), len(ranks)))
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_group(item)))


def pytest_collection_finish() -> None:
    """The test modules are never garbage, so the garbage collector need not scan them again and again."""
    gc.collect()
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    os.environ["XDG_STATE_HOME"] = str(_STATES / uuid.uuid4().hex[:8])
    # A scheduler that reloads its view must not scan pytest's whole heap: here the servers share its event loop.
    if scheduler := sys.modules.get("orch.actors.scheduler"):
        scheduler.freeze_heap = lambda thaws: freeze_heap()
