"""What a run installs of a Poetry project. `tests/sdk/launch/oracle` compares whole runs with Poetry itself."""

import json
import os
import subprocess
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import poetry
from orch.sdk.launch.pins.packages import packages_of
from tests.support.cases import cases
from tests.support.paths import ROOT
from tests.support.projects import write

REPOSITORY = "https://git.example/lib.git"
WHEEL = "https://files.example/lib-1.0-py3-none-any.whl"
ARCHIVE = "https://files.example/lib.zip"
INDEX = {"name": "Mine", "url": "https://index.example/simple"}
FROM_GIT = {"type": "git", "url": REPOSITORY, "reference": "main", "resolved_reference": "a" * 40}
FROM_INDEX = {"type": "legacy", "url": INDEX["url"], "reference": "Mine"}
LINUX = 'sys_platform == "linux"'


@pytest.fixture(scope="module")
def ask():
    command = [sys.executable, "-m", "tests.sdk.launch.pins.poetry_reader"]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as reader:

        def ask(request):
            print(json.dumps(request), file=reader.stdin, flush=True)
            return json.loads(reader.stdout.readline())

        yield ask


@pytest.fixture
def select(ask):
    def select(dependencies, *locked, extras=(), groups=(), project=None, metadata=None, **settings):
        dependencies = {"python": ">=3.10", **dependencies}
        document = {"tool": {"poetry": {"name": "mine", "dependencies": dependencies, **settings}}}
        document |= {"project": project} if project else {}
        lock = {"package": locked, "metadata": metadata or {}} if locked else {}
        return ask({"directory": "/project", "document": document, "lock": lock, "extras": extras, "groups": groups})

    return select


def entry(name="lib", version="1.0", **fields):
    """A package in a lock of Poetry 2."""
    return {"name": name, "version": version, "groups": ["main"], "files": [{"hash": f"sha256:{name}"}], **fields}


def old_entry(*identity, **fields):
    """A package in a lock of Poetry 1."""
    return {key: value for key, value in entry(*identity, **fields).items() if key != "groups"}


def versions(packages):
    return [package["name"] + package.get("version", "") for package in packages]


@cases(
    "constraint, response",
    a_version=("1.2", ["==1.2", True]),
    any_version=("*", ["", True]),
    a_caret=("^1.2", [">=1.2,<2.0", True]),
    one_version_is_missing=(">=1,<2,!=1.5", [">=1,<2,!=1.5", True]),
    whole_series_are_missing=(">=1,<1.25 || >=1.27.0,<2", [">=1,<2,!=1.25.*,!=1.26.*", True]),
    the_gap_crosses_a_series=(">=1,<1.5 || >=2.1", [">=1", False]),
    the_gap_starts_after_a_version=("<=1.5 || >=1.7", ["", False]),
    the_gap_includes_its_end=("<1.5 || >1.7", ["", False]),
    the_gap_ends_in_another_series=(">=1,<1.5 || >=2.7", [">=1", False]),
    the_gap_is_too_wide=("<1 || >=2000", ["", False]),
    one_of_two_gaps_is_inexact=("<=1 || >=2,!=3", ["!=3", False]),
    no_version=(">2,<1", {"error": "a version constraint allows no version"}),
)
def test_a_constraint_becomes_a_specifier(ask, constraint, response):
    assert ask(constraint) == response


@cases(
    "selection, expected",
    the_main_group=({}, ["lib===1.0", "indirect===2.0"]),
    a_group=({"groups": ["train"]}, ["lib===1.0", "indirect===2.0", "trainer===1.0"]),
    an_extra=({"extras": ["plots"]}, ["lib===1.0", "indirect===2.0", "plotter===1.0"]),
)
def test_a_current_lock_is_installed_with_its_hashes_and_without_resolution(select, selection, expected):
    locked = [
        entry("Lib"),
        entry("indirect", "2.0", groups=["main", "train"], markers={"main": LINUX, "train": LINUX}),
        entry("trainer", groups=["train"]),
        entry("plotter", markers='extra == "plots"'),
    ]
    group = {"train": {"optional": True, "dependencies": {"trainer": "*"}}}
    project = select({"lib": "^1.0"}, *locked, group=group, **selection)
    assert (versions(project["packages"]), project["is_complete"], project["differences"]) == (expected, True, [])
    assert [(package["marker"], package["hashes"]) for package in project["packages"][:2]] == [
        ("", ["sha256:Lib"]),
        (LINUX, ["sha256:indirect"]),
    ]
    assert project["constraints"] == project["packages"]


@cases(
    "declared, source, expected",
    an_index=({"version": "*", "source": "mine"}, FROM_INDEX, {"version": "===1.0", "source": "mine"}),
    a_commit=(
        {"git": REPOSITORY.removesuffix(".git"), "branch": "main"},
        FROM_GIT,
        {"url": f"git+{REPOSITORY}@{'a' * 40}"},
    ),
    a_commit_of_an_old_lock=(
        {"git": REPOSITORY, "branch": "main"},
        {**FROM_GIT, "resolved_reference": ""},
        {"url": f"git+{REPOSITORY}@main"},
    ),
    the_head_of_a_repository=(
        {"git": REPOSITORY, "subdirectory": "py"},
        {"type": "git", "url": REPOSITORY, "resolved_reference": "a" * 40, "subdirectory": "py"},
        {"url": f"git+{REPOSITORY}@{'a' * 40}#subdirectory=py"},
    ),
    a_part_of_an_archive=(
        {"url": ARCHIVE, "subdirectory": "py"},
        {"type": "url", "url": ARCHIVE, "subdirectory": "py"},
        {"url": f"{ARCHIVE}#subdirectory=py"},
    ),
    a_part_of_a_file=(
        {"file": "lib.zip", "subdirectory": "py"},
        {"type": "file", "url": "lib.zip", "subdirectory": "py"},
        {"path": "/project/lib.zip", "subdirectory": "py"},
    ),
    pypi_by_its_name=({"version": "*", "source": "PyPI"}, {}, {"version": "===1.0"}),
    a_url=({"url": WHEEL}, {"type": "url", "url": WHEEL}, {"url": WHEEL}),
    a_directory=({"path": "lib"}, {"type": "directory", "url": "lib"}, {"path": "/project/lib", "is_editable": True}),
)
def test_a_locked_package_comes_from_its_source(select, declared, source, expected):
    project = select({"lib": declared}, entry(source=source, develop=True))
    assert project["is_complete"] and project["packages"][0].items() >= expected.items()
    assert project["sources"] == (
        {"mine": {"url": INDEX["url"], "priority": "explicit"}} if "source" in expected else {}
    )


@cases(
    "declared, fields",
    another_version=("^2.0", {}),
    another_group=("*", {"groups": ["train"]}),
    another_index=({"version": "*", "source": "mine"}, {}),
    another_branch=({"git": REPOSITORY, "branch": "next"}, {"source": FROM_GIT}),
    another_repository=({"git": "https://git.example/fork.git", "branch": "main"}, {"source": FROM_GIT}),
    another_subdirectory=({"git": REPOSITORY, "branch": "main", "subdirectory": "py"}, {"source": FROM_GIT}),
    a_release_in_place_of_a_repository=({"git": REPOSITORY}, {}),
    another_url=({"url": WHEEL}, {"source": {"type": "url", "url": WHEEL.replace("1.0", "0.9")}}),
    another_directory=({"path": "lib"}, {"source": {"type": "directory", "url": "other"}}),
)
def test_a_stale_entry_is_named(select, declared, fields):
    project = select({"lib": declared, "kept": "*"}, entry(**fields), entry("kept"), entry("indirect"), source=[INDEX])
    assert not project["is_complete"]
    assert project["differences"][0].startswith("poetry.lock does not decide the version of lib:")


@cases("extras, is_complete", a_locked_extra=(["fast"], True), an_extra_that_the_lock_lacks=(["gpu"], False))
def test_a_lock_is_stale_if_it_lacks_what_a_dependencys_extra_needs(select, extras, is_complete):
    needs = {"fast": ["helper (>=1)", 'other ; sys_platform == "win32"'], "GPU": ["cuda (>=12)"]}
    project = select({"lib": {"version": "*", "extras": extras}}, entry(extras=needs), entry("helper"))
    assert project["is_complete"] == is_complete
    assert ["version of cuda:" in warning for warning in project["differences"]] == [True] * (not is_complete)


def test_a_lock_of_poetry_1_constrains_what_it_decides(select):
    locked = [
        *(old_entry(name, version) for name in ("lib", "twice") for version in ("1.0", "2.0")),
        old_entry("indirect"),
        old_entry("cloned", source=FROM_GIT),
    ]
    project = select({"lib": {"version": "^2.0", "extras": ["fast"]}}, *locked)
    assert (project["is_complete"], versions(project["packages"])) == (False, ["lib===2.0"])
    assert (project["packages"][0]["extras"], project["constraints"][0]["extras"]) == (["fast"], [])
    assert versions(project["constraints"]) == ["lib===2.0", "indirect===1.0"]
    assert project["differences"][0].startswith("poetry.lock does not decide the version of cloned, twice:")


@cases(
    "declared, expected, warning",
    a_range=({"version": "^1.2", "platform": "linux"}, {"version": ">=1.2,<2.0", "marker": LINUX}, ""),
    an_index=({"version": "*", "source": "MINE"}, {"source": "mine"}, ""),
    a_repository=({"git": REPOSITORY, "tag": "v1"}, {"url": f"git+{REPOSITORY}@v1"}, ""),
    a_directory=({"path": "lib", "develop": True}, {"path": "/project/lib", "is_editable": True}, ""),
    a_copied_directory=({"path": "lib"}, {"is_editable": False}, ""),
    a_part_of_a_file=({"file": "lib.zip", "subdirectory": "py"}, {"subdirectory": "py", "is_editable": False}, ""),
    gaps=("<=1.5 || >=1.7", {"version": ""}, "the gaps in lib's versions"),
    prereleases=({"version": "*", "allow-prereleases": True}, {}, "allow-prereleases of lib"),
    pypi_beside_a_primary_index=({"version": "*", "source": "PyPI"}, {}, "the source PyPI of lib"),
)
def test_without_a_lock_the_declarations_are_resolved(select, declared, expected, warning):
    project = select({"lib": declared}, source=[INDEX])
    assert not project["is_complete"] and project["packages"][0].items() >= expected.items()
    assert [warning in text for text in project["differences"]] == [True] * bool(warning)


def test_the_sources_keep_their_priorities(select):
    sources = [INDEX, {**INDEX, "name": "old", "secondary": True}, {**INDEX, "name": "only", "priority": "explicit"}]
    priorities = {name: source["priority"] for name, source in select({}, source=sources)["sources"].items()}
    assert priorities == {"mine": "primary", "old": "secondary", "only": "explicit"}
    assert select({"lib": {"version": "*", "source": "pypi"}}, source=sources[2:])["differences"] == []


@cases(
    "extras, names",
    none=([], ["always"]),
    one=(["cpu"], ["always", "cpu"]),
    nested=(["all"], ["always", "cpu", "plot"]),
)
def test_an_extra_may_name_other_extras(select, extras, names):
    optional = {"cpu": ["cpu"], "plots": ["plot"], "gpu": ["gpu"], "all": ["mine[cpu,plots]"]}
    needs = ["always", 'ancient ; python_version < "3.8"']
    project = {"name": "mine", "requires-python": ">=3.10", "dependencies": needs, "optional-dependencies": optional}
    assert sorted(versions(select({}, project=project, extras=extras)["packages"])) == names


def test_an_optional_dependency_without_an_extra_and_a_project_that_is_no_package_are_not_installed(select):
    assert select({"lib": {"version": "*", "optional": True}})["packages"] == []
    assert [select({}, **settings)["is_package"] for settings in ({}, {"package-mode": False})] == [True, False]


@cases(
    "dependencies, locked, error",
    an_unknown_source=({"lib": {"version": "*", "source": "gone"}}, [], "pyproject.toml does not declare"),
    an_unknown_kind_of_source=({}, [entry(source={"type": "hg"})], "unknown source type 'hg'"),
    an_entry_without_a_name=({}, [entry("")], "has no name or no version"),
    an_entry_without_a_version=({}, [entry(version="")], "has no name or no version"),
)
def test_a_damaged_project_is_rejected(select, dependencies, locked, error):
    assert error in select(dependencies, *locked)["error"]


PROJECT = """
    [tool.poetry]
    name = "mine"
    requires-plugins = { export = "*" }
    [tool.poetry.dependencies]
    lib = { path = "../lib" }
    [tool.poetry.dev-dependencies]
    checker = "*"
"""


def test_a_project_is_read_once_and_its_local_packages_are_uploaded(tmp_path, cache, monkeypatch):
    configuration = "[installer]\nno-binary = ['lib']\n[virtualenvs.options]\nsystem-site-packages = true\n"
    library = "[[tool.poetry.source]]\nname = 'mine'\n"
    files = {"pyproject.toml": PROJECT, "poetry.toml": configuration, "poetry.lock": ""}
    write(tmp_path / "app", files)
    write(tmp_path, {"lib/pyproject.toml": library, "uv.toml": "offline = true"})
    settings = {"project": "app", "groups": ["dev"]}
    reasons = "poetry.lock is empty.* tool.poetry.requires-plugins, installer.no-binary in poetry.toml, "
    with pytest.raises(
        BadRequest, match=f"{reasons}.*system-site-packages in poetry.toml, the sources that lib declares"
    ):
        packages_of(tmp_path, settings, None, {})
    (tmp_path / "app/poetry.lock").unlink()
    write(tmp_path, {"app/pyproject.toml": PROJECT.replace("requires-plugins", "other"), "app/poetry.toml": ""})
    write(tmp_path, {"lib/pyproject.toml": ""})
    packages = packages_of(tmp_path, settings, None, {})
    project = packages.pins["poetry"]
    assert project["directory"] == "app"
    assert {package["name"]: package.get("path") for package in project["packages"]} == {"lib": "lib", "checker": None}
    assert packages.paths == [tmp_path / "lib", tmp_path / "app/pyproject.toml"]
    with monkeypatch.context() as patch:
        patch.setattr(poetry.subprocess, "run", pytest.fail)
        (tmp_path / "lib").rename(tmp_path / "moved")
        with pytest.raises(BadRequest, match="which does not exist"):
            packages_of(tmp_path, settings, None, {})
    write(tmp_path, {"app/poetry.lock": "[[package]]\nname = 'lib'\n"})
    with pytest.raises(BadRequest, match="has no name or no version; see `poetry check`"):
        packages_of(tmp_path, settings, None, {})


def test_only_packages_with_hashes_constrain_a_current_lock(select):
    directory = entry("own", files=[], source={"type": "directory", "url": "own"})
    project = select({"lib": "*"}, entry(), entry("bare", files=[{"file": "bare.whl"}]), directory)
    assert versions(project["packages"]) == ["lib===1.0", "bare===1.0", "own"]
    assert (versions(project["constraints"]), project["packages"][2]["is_editable"]) == (["lib===1.0"], False)


def test_an_entry_has_the_markers_of_the_selected_groups_only(select):
    markers = {"main": LINUX, "Big_Train": 'os_name == "nt"'}
    group = {"big-train": {"optional": True, "dependencies": {}}}
    locked = entry(groups=list(markers), markers=markers)
    found = [select({}, locked, group=group, groups=names)["packages"][0]["marker"] for names in ([], ["big-train"])]
    assert found == [LINUX, f'{LINUX} or os_name == "nt"']


def test_the_oldest_locks_have_their_hashes_in_a_table(select):
    project = select({"lib": "*"}, old_entry("Lib", files=[]), metadata={"files": {"Lib": [{"hash": "sha256:old"}]}})
    assert project["packages"][0]["hashes"] == ["sha256:old"]


def test_a_declared_source_keeps_its_address_and_priority_beside_the_lock(select):
    project = select({"lib": "*"}, entry(source={**FROM_INDEX, "url": "https://old.example"}), source=[INDEX])
    assert project["sources"] == {"mine": {"url": INDEX["url"], "priority": "primary"}}


def test_pypi_as_the_only_source_needs_no_lock(select):
    project = select({"lib": {"version": "*", "source": "PyPI"}}, source=[{"name": "PyPI", "priority": "primary"}])
    assert project["differences"] == [] and "source" not in project["packages"][0]


@cases(
    "declared, locked, constraints, is_undecided",
    versions_for_different_systems=(
        {},
        [old_entry(markers=LINUX), old_entry("lib", "2.0", markers='sys_platform != "linux"')],
        ["lib===1.0", "lib===2.0"],
        False,
    ),
    a_marker_for_only_one_version=({}, [old_entry(markers=LINUX), old_entry("lib", "2.0")], [], True),
    two_versions_that_both_fit=({"lib": "*"}, [old_entry(), old_entry("lib", "2.0")], [], True),
    a_version_without_hashes=({}, [old_entry(files=[])], ["lib===1.0"], False),
    an_archive_with_hashes=({}, [old_entry(source={"type": "url", "url": WHEEL})], ["lib"], False),
    a_directory=({}, [old_entry(files=[], source={"type": "directory", "url": "lib"})], [], False),
    a_declared_repository=(
        {"lib": {"git": REPOSITORY, "branch": "main"}},
        [old_entry(files=[], source=FROM_GIT)],
        [],
        False,
    ),
    an_entry_without_groups_among_others=({}, [old_entry(), entry("new")], ["lib===1.0", "new===1.0"], False),
)
def test_constraints_of_an_old_lock_with(select, declared, locked, constraints, is_undecided):
    project = select(declared, *locked)
    assert (project["is_complete"], versions(project["constraints"])) == (False, constraints)
    assert bool(project["differences"]) == is_undecided


@cases("extras, names", none=([], ["always", "cpu"]), the_extra=(["gpu"], ["always", "cuda"]))
def test_a_marker_may_exclude_an_extra_and_an_extra_may_repeat_a_required_package(ask, extras, names):
    cpu = {"version": "*", "markers": "extra != 'gpu'"}
    dependencies = {"always": "*", "cpu": cpu, "cuda": {"version": "*", "optional": True}}
    document = {"tool": {"poetry": {"dependencies": dependencies, "extras": {"gpu": ["cuda", "always"]}}}}
    project = ask({"directory": "/project", "document": document, "lock": {}, "extras": extras, "groups": []})
    assert sorted(versions(project["packages"])) == names


def test_a_project_for_python_2_and_3_gets_a_specifier_for_python_3(cache):
    assert poetry.specifier("~2.7 || ^3.10") == ">=3.10,<4.0"


def test_a_constraint_without_an_equal_specifier_stays_as_it_is(cache, tmp_path, monkeypatch):
    """The project's own `json.py` must not reach the reader."""
    write(tmp_path, {"json.py": "raise SystemExit('the project was imported')"})
    monkeypatch.chdir(tmp_path)
    assert poetry.specifier("<=3.9.1 || >=3.11") == "<=3.9.1 || >=3.11"


@pytest.fixture
def reader(cache, monkeypatch):
    """Takes the place of the child process, and responds with `project`."""
    made = SimpleNamespace(requests=[], project={"is_complete": True, "packages": []})

    def run(command, input, env, timeout, **_):
        made.requests.append(json.loads(input))
        made.path = env["PYTHONPATH"]
        if made.project is None:
            raise subprocess.TimeoutExpired("reader", timeout)
        return SimpleNamespace(returncode=0, stdout=b"a line of a plugin\n" + json.dumps([made.project, []]).encode())

    monkeypatch.setattr(poetry.subprocess, "run", run)
    return made


@cases(
    "files, unread",
    no_lock=({}, ""),
    a_lock_that_names_all_sources=({"poetry.lock": "a = 1", "lib/pyproject.toml": "[[tool.poetry.source]]"}, ""),
    a_place_for_the_environment=({"poetry.toml": "[virtualenvs]\nin-project = true"}, ""),
    build_constraints=({"pyproject.toml": "[tool.poetry.build-constraints.lib]"}, "tool.poetry.build-constraints"),
)
def test_what_only_poetry_can_honour_in_a_project_with(reader, tmp_path, files, unread):
    write(tmp_path, files)
    reader.project["packages"] = [{"name": "lib", "path": str(tmp_path / "lib")}]
    with pytest.raises(BadRequest, match=f"only Poetry can honour {unread}") if unread else nullcontext():
        assert poetry.read(tmp_path, [], []) == reader.project


def test_a_response_is_reused_only_for_the_same_request_and_the_same_reader(reader, tmp_path, monkeypatch):
    write(tmp_path, {"orch/sdk/launch/pins/poetry.py": "", "poetry/core/__init__.py": ""})
    monkeypatch.setattr(poetry, "__file__", str(tmp_path / "orch/sdk/launch/pins/poetry.py"))
    library = SimpleNamespace(submodule_search_locations=[tmp_path / "poetry", tmp_path / "plugin"])
    monkeypatch.setattr("importlib.util.find_spec", lambda _: library)
    monkeypatch.setenv("PYTHONPATH", "own")
    edits = ("notes", "pyproject.toml", "poetry.lock", "orch/sdk/launch/pins/documents.py", "poetry/core/__init__.py")
    for count, name in enumerate(edits, 1):
        write(tmp_path, {name: "a = 1"})
        for _ in range(2):
            poetry.read(tmp_path, ["gpu"], ["train"])
        assert len(reader.requests) == count, name
    assert (reader.requests[0]["extras"], reader.requests[0]["groups"]) == (["gpu"], ["train"])
    assert reader.path == f"{tmp_path}{os.pathsep}own"


def test_a_reader_that_hangs_is_an_error_and_a_standard_specifier_needs_no_reader(reader, tmp_path):
    reader.project = None
    assert poetry.specifier(">=3.10") == ">=3.10"
    with pytest.raises(BadRequest, match=r"cannot read the Poetry project in .* timed out"):
        poetry.read(tmp_path, [], [])


def test_a_local_package_without_sources_is_accepted(reader, tmp_path):
    write(tmp_path, {"lib/pyproject.toml": "[tool.poetry]\nname = 'lib'"})
    reader.project = {"is_complete": False, "packages": [{"name": "lib", "path": str(tmp_path / "lib")}]}
    assert poetry.read(tmp_path, [], []) == reader.project


def test_the_group_dev_exists_only_if_it_is_declared():
    assert poetry.group_names({"tool": {"poetry": {"group": {"train": {}}}}}) == ["train"]
