"""A server's garbage collections examine few objects, except for a full collection, which is rare."""

import asyncio
import gc
import json
import subprocess
import sys
from functools import partial
from types import SimpleNamespace

import pytest

from orch.common.platform import memory_tuning
from tests.support.cluster import until


def print_collections():
    now, young, full = [0.0], [], []

    def watch(phase, info):
        if phase == "start" and info["generation"] == 2:
            full.append(now[0])
        elif phase == "start":
            young.append(len(gc.get_objects(0)) + len(gc.get_objects(1)))

    memory_tuning.OLD = 1
    gc.freeze()  # Python postpones a full collection until the old generation has grown by a quarter
    gc.callbacks.extend([memory_tuning.Pacer(lambda: now[0]), watch])
    gc.collect()
    kept = []
    for now[0] in (1.0, memory_tuning.FULL_SECONDS, memory_tuning.FULL_SECONDS + 1):
        kept += [[] for _ in range(200_000)]
    gc.callbacks.clear()
    print(json.dumps([young, full]))


def test_only_time_brings_a_full_collection_and_young_generations_stay_small(pytestconfig):
    """In a new process: no collection starts while a thread of another test's cluster is inside a callback."""
    code = f"from {__name__} import print_collections; print_collections()"
    young, full = json.loads(subprocess.check_output([sys.executable, "-c", code], cwd=pytestconfig.rootpath))
    assert full == [0.0, memory_tuning.FULL_SECONDS]
    assert 0 < max(young) < 50_000


async def test_records_that_replace_older_records_do_not_stay_young():
    def young():
        return sum(map(len, map(gc.get_objects, (0, 1))))

    rows = [[] for _ in range(100_000)]
    gc.collect(1)
    gc.disable()  # other threads could start a collection, but the replacements would not
    try:
        memory_tuning.bound_young(period=0.01)
        for number in range(len(rows)):
            rows[number] = []
        assert young() >= len(rows)
        await until(lambda: young() < memory_tuning.YOUNG[0])
    finally:
        gc.enable()


def test_young_objects_are_counted_only_after_enough_work(monkeypatch):
    timers, counts, cpu = [], [], [0.0]
    loop = SimpleNamespace(call_later=lambda _, *call: timers.append(partial(*call)))
    monkeypatch.setattr(memory_tuning, "asyncio", SimpleNamespace(get_running_loop=lambda: loop))
    monkeypatch.setattr(memory_tuning, "time", SimpleNamespace(process_time=lambda: cpu[0]))
    monkeypatch.setattr(memory_tuning, "gc", SimpleNamespace(get_objects=lambda _: counts.append(cpu[0]) or []))
    memory_tuning.bound_young(period=1.0)
    for cpu[0] in (0.1, 0.15, 0.25, 0.3, 1.0):
        timers.pop()()
    assert counts == [0.0, 0.25, 1.0]


TUNED = """
import asyncio, gc
from orch.common.platform import memory_tuning

async def main():
    before = gc.get_threshold(), gc.get_freeze_count(), list(gc.callbacks)
    memory_tuning.calm_collector()
    memory_tuning.calm_ingress()
    memory_tuning.shorten_pauses()
    memory_tuning.freeze_modules()
    print(before != (gc.get_threshold(), gc.get_freeze_count(), gc.callbacks))

asyncio.run(main())
"""


@pytest.mark.parametrize(("value", "is_tuned"), [("", True), ("off", False), ("no", True)])
def test_the_switch_leaves_the_collector_alone(value, is_tuned, monkeypatch):
    monkeypatch.setenv("ORCH_MEMORY_TUNING", value)
    done = subprocess.run([sys.executable, "-c", TUNED], capture_output=True, text=True, check=True)
    assert (done.stdout.strip(), "must be on or off" in done.stderr) == (str(is_tuned), value == "no")


IMPORTING = """
import contextlib, gc
from orch.common.platform.memory_tuning import importing

collections = []
gc.callbacks.append(lambda phase, info: collections.append(phase))
with importing():
    collections.clear()
    loaded = [[] for _ in range(100_000)]
    is_paused = not collections
is_frozen = gc.get_freeze_count() > len(loaded)
with contextlib.suppress(ImportError), importing():
    raise ImportError
print(is_paused, is_frozen, gc.isenabled())
"""


@pytest.mark.parametrize(("value", "printed"), [("on", "True True True"), ("off", "False False True")])
def test_the_collector_pauses_for_imports_and_resumes_even_if_they_fail(value, printed, monkeypatch):
    monkeypatch.setenv("ORCH_MEMORY_TUNING", value)
    assert subprocess.check_output([sys.executable, "-c", IMPORTING], text=True).strip() == printed


async def test_the_switch_leaves_the_allocator_alone(monkeypatch):
    monkeypatch.setattr(memory_tuning, "is_on", lambda: False)
    monkeypatch.setattr(memory_tuning, "ctypes", SimpleNamespace(CDLL=lambda _: pytest.fail("glibc is called")))
    memory_tuning.keep_buffers(1)
    async with asyncio.timeout(30):
        await memory_tuning.reclaim(set)
        await memory_tuning.release_large_buffers()
    assert memory_tuning.proxy_environment() == {"ORCH_MEMORY_TUNING": "off"}


@pytest.mark.parametrize(
    ("thaws", "steps"), [(False, ["collect", "freeze"]), (True, ["unfreeze", "collect", "freeze"])]
)
def test_garbage_is_collected_before_the_heap_is_frozen(monkeypatch, thaws, steps):
    done = []
    collector = SimpleNamespace(**{name: partial(done.append, name) for name in ("unfreeze", "collect", "freeze")})
    monkeypatch.setattr(memory_tuning, "gc", collector)
    monkeypatch.setattr(memory_tuning, "is_on", lambda: True)
    memory_tuning.freeze_heap(thaws=thaws)
    monkeypatch.setattr(memory_tuning, "is_on", lambda: False)
    memory_tuning.freeze_heap(thaws=thaws)
    assert done == steps


def test_a_server_that_retries_its_start_gets_one_pacer(monkeypatch):
    thresholds, timers = [], []
    collector = SimpleNamespace(callbacks=[print], set_threshold=lambda *given: thresholds.append(given))
    monkeypatch.setattr(memory_tuning, "gc", collector)
    monkeypatch.setattr(memory_tuning, "is_on", lambda: True)
    monkeypatch.setattr(memory_tuning, "bound_young", lambda: timers.append(None))
    memory_tuning.shorten_pauses()
    memory_tuning.shorten_pauses()
    assert ([type(one) for one in collector.callbacks[1:]], len(timers)) == ([memory_tuning.Pacer], 1)
    assert set(thresholds) == {(*memory_tuning.YOUNG, memory_tuning.NEVER)}
    assert memory_tuning.proxy_environment() == memory_tuning.READ_BUFFERS_ON_HEAP
