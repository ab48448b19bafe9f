"""The caches of `python` tasks keep to their budget, and end with their namespace."""

import os
import time

import pytest

from orch.drivers.processes import python_cache
from orch.drivers.processes.python_cache import UNUSED_SECONDS, PythonCaches


@pytest.fixture
def caches(tmp_path):
    return PythonCaches(tmp_path / "python", 1, is_isolated=True)


def test_a_cache_over_its_budget_is_removed_when_its_last_task_has_ended(caches, tmp_path):
    first = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    (first / "small").write_bytes(bytes(600 << 10))
    (first / "linked").hardlink_to(first / "small")
    caches.trim(time.time())
    assert caches.acquire("team/nobody", 1, None, "b", str(tmp_path)) == first
    (first / "model").write_bytes(bytes(600 << 10))
    caches.release("a")
    caches.trim(time.time())
    assert (first / "model").exists()
    second = caches.acquire("team/nobody", 1, None, "c", str(tmp_path))
    assert list(second.iterdir()) == []
    caches.release("b")
    caches.trim(time.time())
    assert (first.exists(), second.exists()) == (False, True)


def test_a_new_namespace_of_the_same_name_starts_empty_and_an_unused_cache_is_removed(caches, tmp_path):
    old = caches.acquire("team/nobody", 1, None, "a", str(tmp_path / "collected"))
    new = caches.acquire("team/nobody", 2, None, "b", str(tmp_path))
    caches.trim(time.time() + 2 * UNUSED_SECONDS)
    assert (old.exists(), new.exists()) == (False, True)
    caches.release("b")
    caches.trim(time.time() + 2 * UNUSED_SECONDS)
    assert list((tmp_path / "python").iterdir()) == []


def test_a_large_model_leaves_after_its_last_task_and_the_packages_stay(caches, tmp_path):
    cache = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    sizes = {"packages/torch": 1 << 10, "models/triton/kernel": 1 << 10, "models/huggingface/weights": 2 << 20}
    for name, size in sizes.items():
        (cache / name).parent.mkdir(parents=True)
        (cache / name).write_bytes(bytes(size))
    caches.trim(time.time())
    assert all((cache / name).exists() for name in sizes)
    caches.release("a")
    caches.trim(time.time())
    assert [(cache / name).exists() for name in sizes] == [True, True, False]
    assert caches.acquire("team/nobody", 1, None, "b", str(tmp_path)) == cache


def test_a_cache_whose_packages_alone_exceed_the_budget_is_removed_with_its_models(caches, tmp_path):
    cache = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    (cache / "models").mkdir()
    (cache / "models/small").write_bytes(bytes(1 << 10))
    (cache / "packages").write_bytes(bytes(2 << 20))
    caches.release("a")
    caches.trim(time.time())
    assert not cache.exists()


def test_a_link_in_the_place_of_the_models_deletes_nothing_outside_the_cache(caches, tmp_path):
    cache = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    (tmp_path / "host").mkdir()
    for path in (cache / "packages", tmp_path / "host/file"):
        path.write_bytes(bytes(2 << 20))
    (cache / "models").symlink_to(tmp_path / "host")
    caches.release("a")
    caches.trim(time.time())
    assert (cache.exists(), (tmp_path / "host/file").exists()) == (False, True)


def test_growth_counts_for_an_allocation_only_while_that_allocation_alone_has_the_cache(caches, tmp_path):
    def acquire(alloc_id, task="main"):
        (tmp_path / alloc_id / task).mkdir(parents=True)
        return caches.acquire("team/nobody", 1, None, f"{alloc_id}.{task}", str(tmp_path / alloc_id / task))

    def grow(files):
        """The files that count for each allocation, and those that any writer may have added in its time."""
        for _ in range(files):
            (cache / f"file-{len(list(cache.iterdir()))}").touch()
        written = {alloc_id: use.inodes for alloc_id, use in caches.written().items()}
        return written, {access.alloc_id: use.inodes for access, use in caches.shared().items()}

    cache = acquire("a")
    acquire("a", "sidecar")
    assert grow(1) == ({"a": 1}, {"a": 0})
    acquire("b")
    assert grow(2) == ({}, {"a": 3, "b": 2})
    assert {access.directory for access in caches.shared()} == {cache.resolve()}
    caches.release("a.main")
    caches.release("a.sidecar")
    assert grow(4) == ({"b": 0}, {"b": 6})
    assert grow(8) == ({"b": 8}, {"b": 6})


def test_an_abandoned_cache_gets_no_further_task(caches, tmp_path):
    cache = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    caches.abandon(cache.resolve())
    assert caches.acquire("team/nobody", 1, None, "b", str(tmp_path)) != cache
    assert cache.exists()


def test_a_model_may_be_a_single_file(caches, tmp_path):
    cache = caches.acquire("team/nobody", 1, None, "a", str(tmp_path))
    (cache / "models").mkdir()
    (cache / "models/weights").write_bytes(bytes(2 << 20))
    caches.release("a")
    caches.trim(time.time())
    assert list((cache / "models").iterdir()) == []


def test_the_next_agent_counts_growth_from_its_first_measurement(caches, tmp_path):
    for alloc_id in ("a", "b"):
        (tmp_path / alloc_id / "main").mkdir(parents=True)
        cache = caches.acquire("team/nobody", 1, None, alloc_id, str(tmp_path / alloc_id / "main"))
    later = PythonCaches(caches.root, 1, is_isolated=True)
    for name in ("before", "after"):
        (cache / name).touch()
        assert later.written() == {}
    assert [use.inodes for use in later.shared().values()] == [1, 1]
    (tmp_path / "b/main").rmdir()
    assert list(later.written()) == ["a"]


def test_growth_counts_for_nobody_if_a_task_has_ended_during_the_measurement(caches, tmp_path, monkeypatch):
    for alloc_id in ("a", "b"):
        (tmp_path / alloc_id / "main").mkdir(parents=True)
        cache = caches.acquire("team/nobody", 1, None, alloc_id, str(tmp_path / alloc_id / "main"))
    os.utime(f"{cache}.tasks", ns=(0, 0))
    measure = python_cache.measure
    monkeypatch.setattr(python_cache, "measure", lambda *tree: (measure(*tree), caches.release("b"))[0])
    assert caches.written() == {}
