"""What uv is told about the packages and the sources of a Poetry project. `../test_locks.py` has real indexes."""

import os
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.task.packages import poetry_sources
from orch.task.packages.installer import InstallFailed
from orch.task.packages.poetry_sources import install_packages, requirement, write_project
from tests.support.cases import cases


def package(name="lib", **fields):
    return {"name": name, "marker": "", "version": "==1", "hashes": [], **fields}


def project(priorities=(), **fields):
    sources = {name: {"url": f"http://localhost/{name}", "priority": kind} for name, kind in dict(priorities).items()}
    return {"sources": sources, "constraints": [], "is_complete": False, **fields}


@pytest.fixture
def uv(local, monkeypatch):
    """Notes each installation, and fails the first `failures`."""
    made = SimpleNamespace(attempts=[], failures=0)

    def install(what, command, target, logins):
        options = dict(zip(command, [*command[1:], ""], strict=True))
        indexes = tomllib.loads(Path(options["-r"]).read_text())["tool"]["uv"].get("index", ())
        searched = [index["name"] for index in indexes if not index["explicit"]]
        made.attempts.append(SimpleNamespace(options=options, searched=searched, logins=logins))
        if len(made.attempts) <= made.failures:
            raise InstallFailed

    monkeypatch.setattr(poetry_sources, "install", install)
    return made


@cases(
    "fields, line",
    version=({}, "lib==1"),
    extras_and_a_marker=({"extras": ["a", "b"], "marker": "os_name == 'posix'"}, "lib[a,b]==1 ; os_name == 'posix'"),
    url=({"url": "http://localhost/lib.whl"}, "lib @ http://localhost/lib.whl"),
    path=({"path": "/a b", "subdirectory": ""}, "lib @ file:///a%20b"),
    subdirectory=({"path": "/a.zip", "subdirectory": "sub"}, "lib @ file:///a.zip#subdirectory=sub"),
)
def test_requirement_with(fields, line):
    assert requirement(package(**fields)) == line


def test_each_package_is_tied_to_its_source_under_its_markers(local):
    packages = [
        package(source="cpu", marker="a"),
        package(source="cpu", marker="b"),
        package(source="our-gpu", marker="c"),
        package("always", source="cpu", marker="a"),
        package("always", source="cpu"),
        package("own", path="own", subdirectory="", is_editable=True),
        package("free"),
    ]
    sources = project({"cpu": "explicit", "pypi": "primary", "our-gpu": "primary"})
    written = tomllib.loads(Path(write_project(local / "a/b", sources, packages, ["our-gpu"])).read_text())
    assert written["project"]["dependencies"] == list(map(requirement, packages))
    assert written["tool"]["uv"] == {
        "workspace": {},
        "sources": {
            "lib": [{"index": "cpu", "marker": "(a) or (b)"}, {"index": "our_gpu", "marker": "(c)"}],
            "always": [{"index": "cpu"}],
            "own": [{"path": str(local / "code/own"), "editable": True}],
        },
        "index": [
            {"name": "our_gpu", "url": "http://localhost/our-gpu", "explicit": False},
            {"name": "cpu", "url": "http://localhost/cpu", "explicit": True},
        ],
    }


MAIN = {"main": "primary"}
WITH_GPU = {**MAIN, "gpu": "explicit"}


@cases(
    "described, packages, searched, default, is_best_match",
    no_source=(project(), [package()], [], None, False),
    explicit_source=(project({"gpu": "explicit"}), [package()], [], None, False),
    primary_source=(project(MAIN), [package()], ["main"], "main", False),
    two_sources=(project({"old": "default", **MAIN}), [package()], ["old", "main"], "main", True),
    primary_source_and_pypi=(project({**MAIN, "pypi": "primary"}), [package()], ["main"], None, True),
    lock_with_a_source=(project(MAIN, is_complete=True), [package(source="main")], ["main"], "main", False),
    lock_with_pypi=(project(MAIN, is_complete=True), [package("a", source="main"), package()], [], None, False),
    lock_with_a_url=(
        project(MAIN, is_complete=True),
        [{"name": "a", "marker": "", "url": "u"}],
        ["main"],
        "main",
        False,
    ),
    stale_lock_with_an_indirect_source=(
        project(WITH_GPU, constraints=[package("indirect", source="gpu"), package("other")]),
        [package()],
        ["main", "gpu"],
        "gpu",
        True,
    ),
    stale_lock_with_a_direct_source=(
        project(WITH_GPU, constraints=[package(source="gpu")]),
        [package()],
        ["main"],
        "main",
        False,
    ),
)
def test_searched_indexes_with(local, uv, described, packages, searched, default, is_best_match):
    install_packages(described, packages, "uv", local)
    [attempt] = uv.attempts
    assert attempt.searched == searched
    assert attempt.options.get("--default-index") == (default and f"{default}=http://localhost/{default}")
    assert attempt.options.get("--index-strategy") == ("unsafe-best-match" if is_best_match else None)
    assert ("--no-deps" in attempt.options) == described["is_complete"]
    assert ("-c" in attempt.options) == bool(described["constraints"])


def test_uv_gets_the_hashes_the_options_and_the_logins(local, uv):
    os.environ |= {"POETRY_HTTP_BASIC_OUR_GPU_USERNAME": "user", "POETRY_HTTP_BASIC_OUR_GPU_PASSWORD": "word"}
    locked = [package(hashes=["sha256:1", "sha256:2"]), package("aux")]
    install_packages(project({"our-gpu": "explicit", **MAIN}, constraints=locked), locked, "uv", local, ["-b", "own"])
    [attempt] = uv.attempts
    constraints = Path(attempt.options["-c"].removeprefix("file://")).read_text()
    assert constraints.splitlines() == ["lib==1 --hash=sha256:1 --hash=sha256:2", "aux==1"]
    assert (attempt.options["--python"], attempt.options["-b"]) == (f"{local}/bin/python", "own")
    assert attempt.logins == {"UV_INDEX_OUR_GPU_USERNAME": "user", "UV_INDEX_OUR_GPU_PASSWORD": "word"}


MORE = {**WITH_GPU, "more": "supplemental"}


def test_only_a_lock_takes_packages_from_a_supplemental_source(local, uv):
    uv.failures = 1
    with pytest.raises(InstallFailed, match="supplemental sources more: run `poetry lock`"):
        install_packages(project(MORE), [package()], "uv", local)
    assert [attempt.searched for attempt in uv.attempts] == [["main"]]


@cases("described", lock=project(MORE, is_complete=True), no_supplemental_source=project(WITH_GPU))
def test_a_failure_is_final_with(local, uv, described):
    uv.failures = 1
    with pytest.raises(InstallFailed):
        install_packages(described, [package(source="main")], "uv", local)


def test_the_path_of_the_constraints_has_no_space(local, uv):
    target = local / "a b"
    target.mkdir()
    install_packages(project(constraints=[package()]), [package()], "uv", target)
    assert uv.attempts[0].options["-c"].endswith("/a%20b/constraints.txt")
