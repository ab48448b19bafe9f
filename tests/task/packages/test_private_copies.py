"""Which private form of a cached environment a task gets."""

import os

import pytest

from orch.task.packages import environment_cache
from orch.task.packages.package_reset import PackageReset, copy_entry, list_tree, remove
from orch.task.packages.private_environment import OVERLAY, UPPER, private_environment
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import descriptors, end_tasks, entries, rewrite_in_secret

SITE = "lib/python3/site-packages"


def environment_at(path, original):
    write(path, {".complete": "", "bin/tool": f"#!{original}/bin/python", f"{SITE}/kit.py": "1"})
    write(path, {"bin/binary": f"\0{original}", f"{SITE}/own.pth": f"{'#' * 2000}\n{original}/src"})
    (path / "bin/tool").chmod(0o755)
    (path / "bin/link").symlink_to("tool")


@pytest.fixture
def original(local):
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")
    environment_at(local / "cache/key", local / "cache/key")
    return local / "cache/key"


def test_a_copy_names_itself_in_text_files_only(local, original):
    path = private_environment(original, local).path
    assert (path / "bin/tool").read_text() == f"#!{path}/bin/python" and os.access(path / "bin/tool", os.X_OK)
    assert (path / SITE / "own.pth").read_text().endswith(f"\n{path}/src")
    assert (path / "bin/binary").read_text() == f"\0{original}" and (path / "bin/link").is_symlink()


def test_a_copy_is_on_the_disk_before_its_record_lets_a_later_task_trust_it(local, original, monkeypatch):
    synced = []
    monkeypatch.setattr(environment_cache, "sync_file_system", lambda path: synced.append(entries(path.parent)))
    private_environment(original, local)
    assert synced == [["0", "0.lock"]]


def test_a_copy_is_leased_until_its_tasks_program_has_exited(local, original):
    paths = [private_environment(original, local).path for _ in range(3)]
    assert len(set(paths)) == 3
    leases = [number for number, target in descriptors().items() if target.startswith(f"{original}.copies/")]
    assert list(map(os.get_inheritable, leases)) == [True] * 3
    end_tasks(local)
    assert private_environment(original, local).path == paths[0]


@pytest.mark.parametrize("is_record_damaged", [False, True])
def test_the_next_task_finds_no_change_of_the_last_task(local, original, capsys, is_record_damaged):
    path = private_environment(original, local).path
    write(path, {"bin/tool": "edited", f"{SITE}/kit.py": "2", f"{SITE}/new/a.py": ""})
    if is_record_damaged:
        path.with_suffix(".listing").write_bytes(b"")
    end_tasks(local)
    assert private_environment(original, local).path == path
    assert [(path / name).read_text() for name in ("bin/tool", f"{SITE}/kit.py")] == [f"#!{path}/bin/python", "1"]
    assert not (path / SITE / "new").exists()
    clean = list_tree(str(path))
    end_tasks(local)
    assert private_environment(original, local).unchanged == clean == list_tree(str(path))
    assert capsys.readouterr().err.count("copying the environment") == 1 + is_record_damaged


@cases(
    "parent, shown, is_on_overlay",
    cached_environment=("cache", "key", True),
    environment_that_the_mount_does_not_show=("cache", "other", False),
    tasks_own_environment=("packages", "key", False),
)
def test_use_of_the_overlay_for_a(local, parent, shown, is_on_overlay):
    original = local / parent / "key"
    os.environ |= {"ORCH_PYTHON_CACHE": f"{local}/cache", OVERLAY: f"{local}/overlay", UPPER: f"{local}/upper"}
    for path in (original, local / "overlay" / shown):
        environment_at(path, original)
    private = private_environment(original, local)
    copy = local / parent / "key.copies/0"
    expected = (local / "overlay/key", local / "upper/key") if is_on_overlay else (copy, copy)
    assert (private.path, private.written) == expected
    assert (private.path / "bin/tool").read_text() == f"#!{private.path}/bin/python"


def test_a_restarted_task_resets_to_its_present_packages(local, original):
    for name in ("earlier.py", "present.py"):
        end_tasks(local)
        private = private_environment(original, local)
        write(private.path, {name: ""})
        (private.path / "bin/link").unlink()
        private.allow_reset(local)
    reset = PackageReset(str(local))
    remove(str(private.path))
    assert reset.restore()
    assert [path.name for path in private.path.glob("*.py")] == ["present.py"]


def test_a_task_without_an_environment_has_nothing_to_reset(local):
    assert PackageReset(str(local)).restore() is False


def refuse(*_):
    raise OSError


@cases("copy_range", copies=getattr(os, "copy_file_range", None), is_missing=None, fails=refuse, stops=lambda *_: 0)
def test_a_file_keeps_its_content_and_its_time_if_the_kernels_copy(tmp_path, monkeypatch, copy_range):
    monkeypatch.setattr(os, "copy_file_range", copy_range, raising=False)
    write(tmp_path, {"source": "content"})
    os.utime(tmp_path / "source", (5, 5))
    copy_entry(f"{tmp_path}/source", f"{tmp_path}/target")
    assert ((tmp_path / "target").read_text(), (tmp_path / "target").stat().st_mtime) == ("content", 5)


def test_a_closed_directory_is_removed_and_a_links_target_is_not(tmp_path):
    write(tmp_path, {"tree/closed/a": "", "other/a": ""})
    (tmp_path / "tree/link").symlink_to(tmp_path / "other")
    (tmp_path / "tree/closed").chmod(0)
    remove(f"{tmp_path}/tree")
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["a", "other"]


def test_the_next_task_finds_no_edit_that_kept_the_size_and_the_time(local, original):
    path = private_environment(original, local).path / SITE / "kit.py"
    rewrite_in_secret(path, "2")
    end_tasks(local)
    private_environment(original, local)
    assert path.read_text() == "1"


def test_a_reset_restores_the_tasks_own_version_of_a_cached_file(local, original):
    private = private_environment(original, local)
    write(private.path, {f"{SITE}/kit.py": "own"})
    private.allow_reset(local)
    reset = PackageReset(str(local))
    remove(f"{private.path}/lib")
    assert reset.restore()
    assert ((private.path / SITE / "kit.py").read_text(), entries(private.path / SITE)) == (
        "own",
        ["kit.py", "own.pth"],
    )


def test_a_reset_restores_an_empty_directory_that_the_task_has_put_in_place_of_a_file(local, original):
    private = private_environment(original, local)
    path = private.path / SITE / "kit.py"
    path.unlink()
    path.mkdir()
    private.allow_reset(local)
    reset = PackageReset(str(local))
    path.rmdir()
    assert reset.restore() and entries(path) == []
