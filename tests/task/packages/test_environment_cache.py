"""When an environment of the node's cache is built, reused and evicted."""

import os
import platform
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from orch.task.packages import environment_cache
from orch.task.packages.environment_cache import COMPLETE, COPIES, cached, digest, lock, path_of, sync_file_system
from orch.task.packages.installer import InstallFailed
from orch.task.packages.layers import Base
from tests.support.cases import cases
from tests.support.projects import write
from tests.support.wait import wait_until
from tests.task.this_process import descriptors, end_tasks, entries

BASE = Base("/usr/bin/python3", "3.12.1", [], "/usr/bin")


@pytest.fixture
def cache(local):
    return local / "a/cache"


def build(target):
    target.mkdir()
    (target / "package").touch()


def test_the_path_depends_on_the_key_the_interpreter_and_the_system(cache, monkeypatch):
    paths = [path_of(BASE, ["kit"], cache), path_of(BASE, ["other"], cache)]
    paths += [path_of(BASE._replace(**{field: "other"}), ["kit"], cache) for field in ("python", "version")]
    for owner, name in ((platform, "machine"), (platform, "libc_ver"), (environment_cache.sysconfig, "get_platform")):
        monkeypatch.setattr(owner, name, lambda: "other")
        paths.append(path_of(BASE, ["kit"], cache))
    monkeypatch.setattr(environment_cache, "LAYOUT", 1)
    paths.append(path_of(BASE, ["kit"], cache))
    assert len(set(paths)) == len(paths)
    assert path_of(BASE, [{"a": 1, "b": 2}], cache) == path_of(BASE, [{"b": 2, "a": 1}], cache)


def test_an_environment_is_built_once_and_is_on_the_disk_before_it_is_complete(cache, monkeypatch, capsys):
    synced = []
    monkeypatch.setattr(environment_cache, "sync_file_system", lambda path: synced.append(entries(path)))
    target = cached(BASE, ["kit"], cache, build)
    assert cached(BASE, ["kit"], cache, pytest.fail) == target
    assert (synced, capsys.readouterr().err) == ([["package"]], "")


def test_the_files_and_the_copies_of_a_failed_build_are_not_reused(cache):
    def fail(target):
        write(target, {"half": ""})
        write(target.with_suffix(COPIES), {"0/half": ""})
        raise InstallFailed

    with pytest.raises(InstallFailed):
        cached(BASE, ["kit"], cache, fail)
    os.close(lock(path_of(BASE, ["kit"], cache).with_suffix(".lock"), wait=False))
    cached(BASE, ["kit"], cache, build)
    assert not list(cache.rglob("half"))


def test_a_task_waits_for_the_build_of_another_task(cache, capsys):
    target = path_of(BASE, ["kit"], cache)
    cache.mkdir(parents=True)
    building = lock(target.with_suffix(".lock"))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(cached, BASE, ["kit"], cache, pytest.fail)
        try:
            wait_until(lambda: waiting.done() or "waiting for another task" in capsys.readouterr().err)
            wait_until(lambda: waiting.done() or list(descriptors().values()).count(f"{target}.lock") == 2)
            write(target, {COMPLETE: ""})
        finally:
            os.close(building)
        assert waiting.result() == target


def test_the_program_inherits_the_mark_that_the_environment_is_in_use(cache):
    target = cached(BASE, ["kit"], cache, build)
    assert [os.get_inheritable(number) for number, path in descriptors().items() if path == f"{target}.used"] == [True]


@cases(
    "days, is_running, starts_again, stays",
    unused_for_over_a_week=(8, False, False, False),
    unused_for_less=(6, False, False, True),
    used_by_a_long_run=(8, True, False, True),
    used_again_since=(8, False, True, True),
)
def test_eviction_of_an_environment(cache, days, is_running, starts_again, stays):
    old = cached(BASE, ["old"], cache, build)
    old.with_suffix(COPIES).mkdir()
    os.utime(old.with_suffix(".used"), (0, time.time() - days * 86400))
    if starts_again:
        cached(BASE, ["old"], cache, pytest.fail)
    if not is_running:
        end_tasks(cache)
    cached(BASE, ["new"], cache, build)
    assert (old.exists(), old.with_suffix(COPIES).exists()) == (stays, stays)
    if not is_running:
        os.close(lock(old.with_suffix(".used"), wait=False))


LARGE = "a" * (1 << 20)
FILES = {"lock": "1", "lib/a/b.py": f"{LARGE}1"}


@cases(
    "files, is_equal",
    equal_files_elsewhere=(FILES, True),
    bytecode=({**FILES, "lib/__pycache__/b.pyc": ""}, True),
    file_that_is_not_named=({**FILES, "other": ""}, True),
    content=({**FILES, "lock": "2"}, False),
    end_of_a_large_file=({**FILES, "lib/a/b.py": f"{LARGE}2"}, False),
    name_in_a_directory=({"lock": "1", "lib/a/c.py": f"{LARGE}1"}, False),
    file_that_was_missing=({**FILES, "missing": ""}, False),
)
def test_digest_after_a_change_of(tmp_path, files, is_equal):
    digests = []
    for root, content in ((tmp_path / "first", FILES), (tmp_path / "second", files)):
        write(root, content)
        digests.append(digest([root / "lock", root / "lib", root / "missing"], root))
    assert (digests[0] == digests[1]) == is_equal


def test_an_environment_whose_removal_was_interrupted_is_not_complete(cache, monkeypatch):
    old = cached(BASE, ["old"], cache, build)
    os.utime(old.with_suffix(".used"), (0, 0))
    end_tasks(cache)
    monkeypatch.setattr("shutil.rmtree", lambda path, ignore_errors: None)
    cached(BASE, ["new"], cache, build)
    assert old.exists() and not (old / COMPLETE).exists()


@pytest.mark.parametrize("has_syncfs", [True, False])
def test_the_environments_file_system_is_synced_or_else_all(task_root, tmp_path, monkeypatch, has_syncfs):
    synced = []
    functions = {"syncfs": lambda descriptor: synced.append(descriptors()[descriptor])} if has_syncfs else {}
    monkeypatch.setattr("ctypes.CDLL", lambda _: SimpleNamespace(**functions))
    monkeypatch.setattr(os, "sync", lambda: synced.append("all"))
    sync_file_system(tmp_path)
    assert synced == [str(tmp_path) if has_syncfs else "all"]
    assert str(tmp_path) not in descriptors().values()
