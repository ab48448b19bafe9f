"""Which environment a plan gets, and what the real uv installs there from a directory of wheels."""

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from uv import find_uv_bin

from orch.task import environment
from orch.task.environment import RELEASE_VARIABLE
from orch.task.packages import installation as packages
from orch.task.packages import pip_install
from orch.task.packages.environment_cache import path_of
from orch.task.packages.layers import Base
from orch.task.packages.package_reset import RECORD, PackageReset
from tests.support.cases import cases
from tests.support.packages import launch, make_wheel
from tests.support.projects import package, write
from tests.task.packages.node import installed, printed

KIT = {"name": "kit", "marker": "", "version": ">=1"}
OWN = {"name": "own", "marker": "", "path": "own", "subdirectory": ""}
PROJECT = {"project": "."}
PYPROJECT = '[project]\nname = "app"\nversion = "1"\ndependencies = ["kit"]\n'


def poetry(*listed, **fields):
    defaults = {"directory": ".", "is_package": False, "is_complete": False, "constraints": [], "sources": {}}
    return {"pins": {"poetry": {**defaults, "packages": list(listed), **fields}}}


@pytest.fixture
def node(node):
    """A run that sets uv's variables gets uv for all its packages."""
    del os.environ["PIP_NO_INDEX"], os.environ["PIP_FIND_LINKS"]
    os.environ |= {"UV_OFFLINE": "1", "UV_FIND_LINKS": str(node.wheels)}
    return node


def begin_release():
    os.environ[RELEASE_VARIABLE] = "0123456789abcdef"


# --- the key of the cache ---------------------------------------------------------------------------------------------


class Chosen(Exception):
    """Ends a preparation before the installation."""


@pytest.fixture
def chosen(node, monkeypatch):
    """Gives the path at which a plan's environment would be built, and whether a release agrees on its versions."""

    def stop(is_agreed):
        def choose(base, key, cache, *_):
            raise Chosen(path_of(base, key, cache), is_agreed)

        return choose

    def chosen(plan):
        with pytest.raises(Chosen) as caught:
            node.start(plan)
        return caught.value.args

    monkeypatch.setattr(packages, "cached", stop(is_agreed=False))
    monkeypatch.setattr(packages, "agreed_environment", stop(is_agreed=True))
    return chosen


def inline(**fields):
    return {"pins": {"inline": {"path": "train.py", "metadata": "", "files": ["own"], "can_change": False, **fields}}}


PIP = {"pip": ["a", "./own"], "requirements": ["first.txt"]}
POETRY = poetry(KIT, OWN)
LISTED = {**PROJECT, "pins": {"lists": ["first.txt"]}}
COMPUTED = {**PROJECT, "pins": {"can_change": True}}
FILES = {"first.txt": "-r second.txt", "second.txt": "b", "own/a.py": "", "member/pyproject.toml": "", "train.py": ""}


@cases(
    "first, second, changes, is_reused",
    program=(PIP, PIP, {"train.py": "new"}, True),
    order_of_packages=(PIP, {**PIP, "pip": ["./own", "a"]}, {}, False),
    other_variable=(PIP, PIP, {"$RATE": "1"}, True),
    pyproject_without_uv_settings=(PIP, PIP, {"pyproject.toml": "[tool.ruff]"}, True),
    package=(PIP, {**PIP, "pip": ["a==2", "./own"]}, {}, False),
    code_of_a_script=(inline(), inline(), {"train.py": "new"}, True),
    inline_metadata=(inline(), inline(metadata="other"), {}, False),
    source_of_a_script=(inline(), inline(), {"own/a.py": "new"}, False),
    pip_conf=(PIP, PIP, {"../task/local/home/.config/pip/pip.conf": "[global]\nindex-url = a"}, False),
    requirements_file=(PIP, PIP, {"first.txt": "-r second.txt\nc"}, False),
    included_file=(PIP, PIP, {"second.txt": "c"}, False),
    constraints_into_requirements=(
        {"pip": ["-c second.txt"]},
        {"pip": ["-c second.txt"], "requirements": ["second.txt"]},
        {},
        False,
    ),
    local_package=(PIP, PIP, {"own/a.py": "new"}, False),
    variable_of_the_installer=(PIP, PIP, {"$UV_PRERELEASE": "allow"}, False),
    uv_toml=(PIP, PIP, {"uv.toml": ""}, False),
    uv_settings_in_pyproject=(PIP, PIP, {"pyproject.toml": "[tool.uv]"}, False),
    preinstalled_package=(PIP, PIP, {"../site-packages/torch-2.0.dist-info/METADATA": ""}, False),
    code_of_a_project=(PROJECT, PROJECT, {"own/a.py": "new"}, True),
    lock_of_a_project=(PROJECT, PROJECT, {"uv.lock": ""}, False),
    member_of_a_project=(PROJECT, PROJECT, {"member/pyproject.toml": "new"}, False),
    directory_of_a_project=(PROJECT, {"project": "member"}, {}, False),
    extra_of_a_project=(PROJECT, {**PROJECT, "pins": {"extras": ["gpu"]}}, {}, False),
    group_of_a_project=(PROJECT, {**PROJECT, "pins": {"groups": ["dev"]}}, {}, False),
    proxy=(PIP, PIP, {"$https_proxy": "http://localhost:1"}, False),
    logins=(PIP, PIP, {"../task/local/home/.netrc": "machine localhost"}, False),
    users_uv_toml=(PROJECT, PROJECT, {"../task/local/home/.config/uv/uv.toml": ""}, False),
    list_of_a_project=(LISTED, LISTED, {"first.txt": "c"}, False),
    nothing_in_a_computed_project=(COMPUTED, COMPUTED, {}, False),
    variable_of_a_project=(PROJECT, PROJECT, {"$UV_PRERELEASE": "allow"}, False),
    wheels_of_a_project=(PROJECT, PROJECT, {"../wheels/new.whl": ""}, False),
    code_of_a_poetry_project=(POETRY, POETRY, {"train.py": "new"}, True),
    hash_of_a_poetry_project=(POETRY, poetry(KIT, OWN, constraints=[{**KIT, "hashes": ["1"]}]), {}, False),
    local_package_of_a_poetry_project=(POETRY, POETRY, {"own/a.py": "new"}, False),
    variable_of_a_poetry_project=(POETRY, POETRY, {"$UV_PRERELEASE": "allow"}, False),
)
def test_reuse_of_an_environment_after_a_change_of(node, chosen, first, second, changes, is_reused):
    write(node.upload, FILES)
    before = chosen(first)
    for name, text in changes.items():
        if name.startswith("$"):
            os.environ[name[1:]] = text
        else:
            write(node.upload, {name: text})
    assert (chosen(second) == before) == is_reused


BRANCH = {"name": "kit", "marker": "", "url": "git+http://localhost/kit@main"}
EDITABLE = {**OWN, "is_editable": True}


@cases(
    "plan, is_shared, is_agreed",
    packages=({"pip": ["kit"]}, True, True),
    requirements=({"requirements": ["first.txt"]}, True, True),
    editable_package=({"pip": ["-e own"]}, False, True),
    branch=({"pip": [BRANCH["url"]]}, False, True),
    pylock=({"requirements": ["pylock.toml"]}, True, False),
    other_python_without_packages=({}, True, False),
    project_without_a_lock=({"project": "own"}, True, True),
    project_with_a_lock=({"project": "member"}, True, False),
    poetry_without_a_lock=(poetry(KIT), True, True),
    poetry_with_a_branch=(poetry(BRANCH), False, True),
    poetry_with_an_editable_package=(poetry(EDITABLE), False, True),
    poetry_with_a_lock=(poetry(BRANCH, EDITABLE, is_complete=True), True, False),
)
def test_the_cache_and_the_agreement_of_replicas_for(node, chosen, plan, is_shared, is_agreed):
    write(node.upload, {**FILES, "pylock.toml": "", "member/uv.lock": ""})
    path, is_agreed_in_a_run = chosen(plan)
    assert (path.parent, is_agreed_in_a_run) == (node.cache if is_shared else node.local / ".orch/packages", False)
    begin_release()
    assert chosen(plan)[1] == is_agreed


def test_a_restarted_replica_does_not_take_the_releases_lock_for_an_uploaded_lock(node, chosen):
    begin_release()
    first = chosen(PROJECT)
    write(node.local / "code", {"uv.lock": "the release's resolution"})
    with pytest.raises(Chosen) as caught:
        node.start(PROJECT, is_restart=True)
    assert caught.value.args == first
    os.environ.pop(RELEASE_VARIABLE)
    assert chosen(PROJECT)[0] != first[0], "a run's environment has no lock to offer"


# --- installations ----------------------------------------------------------------------------------------------------


def test_tasks_get_private_copies_of_one_installation(node, tmp_path, capfd):
    node.preinstall("big", "5.0")
    node.preinstall("kit", "0.9")
    write(tmp_path, {"scripts/launcher": f"#!{sys.executable}\nimport big, kit; print(big.V, kit.V)"})
    (tmp_path / "scripts/launcher").chmod(0o755)
    first, second = (node.start({"pip": ["kit==1.0", "big"]}) for _ in range(2))
    assert first != second and first.parent == second.parent != node.cache
    assert installed(first) == {"kit": "1.0"}
    assert list(first.rglob("kit/__pycache__/*.pyc")) and (first / "bin/pip").exists()
    assert printed(second / "bin/launcher") == "preinstalled 1.0"
    assert os.environ["UV_LINK_MODE"] == "copy" and not (node.local / RECORD).exists()
    errors = capfd.readouterr().err
    assert (errors.count("installing kit"), errors.count("replace the preinstalled kit 0.9 with 1.0\n")) == (1, 2)


@pytest.mark.parametrize("name", ["requirements.txt", "pylock.toml"])
def test_a_hashed_package_is_installed_although_the_node_has_its_version(node, capfd, name):
    node.preinstall("my_kit", "1.0")
    wheel = make_wheel(node.upload / "wheels", "my_kit", "1.0")
    digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
    pylock = 'lock-version = "1.0"\ncreated-by = "test"\n[[packages]]\nname = "my-kit"\nversion = "1.0"\n'
    pylock += f'wheels = [{{path = "wheels/{wheel.name}", hashes = {{sha256 = "{digest}"}}}}]'
    write(node.upload, {"pylock.toml": pylock, "requirements.txt": f"-f wheels\nMy.Kit==1.0 --hash=sha256:{digest}"})
    assert installed(node.start({"requirements": [name]})) == {"my-kit": "1.0"}
    assert "replace the preinstalled" not in capfd.readouterr().err


@pytest.mark.slow
def test_without_uv_pip_installs_a_hashed_package_although_the_node_has_its_version(node, monkeypatch):
    monkeypatch.setattr(environment, "uv", lambda: None)
    del os.environ["UV_OFFLINE"], os.environ["UV_FIND_LINKS"]
    node.preinstall("kit", "1.0")
    digest = hashlib.sha256(make_wheel(node.upload / "wheels", "kit", "1.0").read_bytes()).hexdigest()
    write(node.upload, {"a.txt": f"--no-index -f wheels\nkit==1.0 --hash=sha256:{digest}"})
    assert installed(node.start({"requirements": ["a.txt"]})) == {"kit": "1.0"}


def test_uv_is_found_through_its_package(node, monkeypatch):
    monkeypatch.setattr(environment, "uv", lambda: None)
    assert installed(node.start(poetry(KIT))) == {"kit": "1.0"}


def test_a_pylock_is_never_left_to_pip(node, monkeypatch):
    programs = []
    monkeypatch.setattr(environment, "uv", lambda: None)
    monkeypatch.setattr(pip_install, "install", lambda what, command, *_: programs.append(Path(command[0]).name))
    del os.environ["UV_OFFLINE"], os.environ["UV_FIND_LINKS"]
    write(node.upload, {"pylock.toml": ""})
    node.start({"requirements": ["pylock.toml"]})
    assert programs == ["uv"]


def write_script(node, *lines):
    write(node.upload, {"tools/s.py": "\n".join(f"# {line}" for line in ("/// script", *lines, "///"))})
    return "tools/s.py"


def test_a_script_whose_dependencies_cannot_be_installed_does_not_get_the_nodes(node):
    node.preinstall("big", "5.0")
    with pytest.raises(SystemExit, match=r"could not install the dependencies of s\.py"):
        node.run(write_script(node, 'dependencies = ["big"]'))


@pytest.mark.parametrize("line", ["dependencies = []", 'requires-python = ">=3"', ""])
def test_a_script_or_a_project_without_dependencies_does_not_see_the_nodes_packages(node, line):
    node.preinstall("big", "5.0")
    write(node.upload, {"pyproject.toml": PYPROJECT.replace('"kit"', "")})
    python = (node.run(write_script(node, line)) if line else node.run(project=".")) / "bin/python"
    assert printed(python, "-c", "import importlib.util as u; print(u.find_spec('big'))") == "None"


def test_a_script_gets_its_sources_and_its_lock(node):
    make_wheel(node.wheels, "own", "9.0")
    wheel = make_wheel(node.upload / "vendor", "own", "1.0", needs=["kit"])
    script = write_script(node, 'dependencies = ["own"]', f'tool.uv.sources.own.path = "../vendor/{wheel.name}"')
    subprocess.run([find_uv_bin(), "lock", "-q", "-p", sys.executable, "--script", script], cwd=node.upload, check=True)
    make_wheel(node.wheels, "kit", "2.0")
    assert node.plan(script)["pins"]["inline"]["files"] == [f"vendor/{wheel.name}", "tools/s.py.lock"]
    assert installed(node.run(script)) == {"own": "1.0", "kit": "1.0"}


def test_a_cache_that_cannot_be_written_ends_the_task_with_the_reason(node):
    node.cache.touch()
    with pytest.raises(SystemExit, match=r"could not prepare the run's packages: .*File exists"):
        node.start({"pip": ["kit"]})


@pytest.mark.parametrize("has_items", [False, True])
def test_the_tasks_own_environment_is_copied_only_for_items(node, monkeypatch, has_items):
    monkeypatch.setattr(environment, "cache", lambda local: local / ".orch/packages")
    path = node.start({"calls": 2 if has_items else 1})
    assert (path.parent != node.local / ".orch/packages") == (node.local / RECORD).exists() == has_items


def test_a_project_is_installed_from_each_tasks_upload_and_outlasts_a_reset(node):
    package(node.upload, "app", "V = 1", ["kit"])
    first = node.start(PROJECT)
    write(node.upload, {"src/app.py": "V = 2"})
    second = node.start({**PROJECT, "array": {}})
    reset = PackageReset(str(node.local))
    shutil.rmtree(second / "lib")
    assert reset.restore()
    show = "import app, kit; print(app.V, kit.V)"
    assert [printed(path / "bin/python", "-c", show) for path in (first, second)] == ["1 1.0", "2 1.0"]
    [shared] = (mark.parent for mark in node.cache.glob("*/.complete"))
    assert installed(shared) == {"kit": "1.0"}
    assert "kit" not in (shared / packages.LOCAL_PACKAGES).read_text(), "a task installs only the project itself"
    assert list(shared.rglob("kit/__pycache__/*.pyc")) and (shared / "bin/pip").exists()


def test_a_project_gets_its_extras_and_groups(node):
    for name in ("gpu", "docs"):
        make_wheel(node.wheels, name, "1.0")
    more = 'optional-dependencies.a = ["gpu"]\n[dependency-groups]\nb = ["docs"]'
    write(node.upload, {"pyproject.toml": PYPROJECT + more})
    path = node.start({**PROJECT, "pins": {"extras": ["a"], "groups": ["b"]}})
    assert installed(path).keys() == {"kit", "gpu", "docs"}


def test_a_stale_lock_fails_the_run_unless_the_upload_may_lack_members_of_its_workspace(node):
    write(node.upload, {"pyproject.toml": PYPROJECT})
    subprocess.run([find_uv_bin(), "lock", "-q", "-p", sys.executable], cwd=node.upload, check=True)
    write(node.upload, {"pyproject.toml": PYPROJECT.replace('"kit"', "")})
    with pytest.raises(SystemExit, match=r"see the installer's output above$"):
        node.start(PROJECT)
    assert installed(node.start({**PROJECT, "pins": {"place": "app", "workspace": "."}})) == {"kit": "1.0"}


IMPOSSIBLE = 'optional-dependencies.old = ["missing"]\n'


def test_only_a_selected_extra_can_fail_a_project_without_a_lock(node):
    make_wheel(node.wheels, "lint", "1.0")
    package(node.upload / "app", "app", "import own", ["own"])
    package(node.upload / "own", "own", "import kit", ["kit"])
    path = node.upload / "app/pyproject.toml"
    more = "[dependency-groups]\ndev = ['lint']\n[tool.uv.sources]\nown = {path = '../own', editable = true}"
    path.write_text(path.read_text().replace("[build-system]", f"{IMPOSSIBLE}[build-system]") + more)
    for _ in range(2):
        show = "import app, lint; print(app.own.__file__)"
        assert printed(node.run(project="app") / "bin/python", "-c", show) == f"{node.local}/code/own/src/own.py"
    with pytest.raises(SystemExit, match="could not install only the selected dependencies"):
        node.run(project="app", extras=["old"])


def test_a_locked_poetry_project_and_its_editable_packages_are_installed_for_each_task(node):
    package(node.upload, "app", "", ["missing"])
    package(node.upload / "own", "own", "", ["missing"])
    path = node.start(poetry(KIT, EDITABLE, is_complete=True, is_package=True))
    files = printed(path / "bin/python", "-c", "import app, own, kit; print(app.__file__, own.__file__)")
    assert files.split() == [f"{node.local}/code/src/app.py", f"{node.local}/code/own/src/own.py"]
    [shared] = (mark.parent for mark in node.cache.glob("*/.complete"))
    assert installed(shared) == {"kit": "1.0"}
    assert list(shared.rglob("kit/__pycache__/*.pyc")) and (shared / "bin/pip").exists()


def test_an_unlocked_editable_package_brings_its_dependencies_and_an_application_is_not_installed(node):
    package(node.upload, "app", "")
    package(node.upload / "own", "own", "", ["kit"])
    assert installed(node.start(poetry(EDITABLE))).keys() == {"own", "kit"}


def test_a_poetry_project_that_cannot_be_installed_fails_the_run(node):
    with pytest.raises(SystemExit, match="set `package-mode = false`"):
        node.start(poetry(is_package=True))
    with pytest.raises(SystemExit, match=r"could not install the project: .* above$"):
        node.start(poetry(EDITABLE, is_complete=True))


@cases(
    "plan",
    packages={"pip": ["kit", "big"]},
    project=PROJECT,
    selection={"project": "old"},
    script=inline(),
    poetry_project=poetry(KIT),
)
def test_a_replica_on_another_node_gets_the_first_replicas_versions_of(node, api, plan):
    begin_release()
    write(node.upload, {"pyproject.toml": PYPROJECT, "old/pyproject.toml": PYPROJECT + IMPOSSIBLE})
    write(node.upload, {"train.py": '# /// script\n# dependencies = ["kit"]\n# ///'})
    node.preinstall("big", "5.0")
    node.start(plan)
    for name, version in (("kit", "2.0"), ("big", "5.0"), ("big", "6.0")):
        make_wheel(node.wheels, name, version)
    shutil.rmtree(node.site)
    node.cache = node.root / "another cache"
    assert installed(node.start(plan)) == {"kit": "1.0", **({"big": "5.0"} if "pip" in plan else {})}
    if plan == PROJECT:  # a program may call `uv run`
        node.start(plan)
        assert [Path("uv.lock").read_bytes()] == list(api.blobs.values())


@cases(
    "plan",
    packages={"pip": ["kit"], "workers": 2},
    project={**PROJECT, "nodes": 2},
    script={**inline(), "workers": 2},
    poetry_project={**poetry(KIT), "nodes": 2},
)
def test_a_task_on_a_node_with_a_newer_cache_gets_the_first_tasks_versions_of(node, api, plan, monkeypatch):
    monkeypatch.setattr(packages, "digest", lambda *_: "")  # the content of a remote index is in no key
    write(node.upload, {"pyproject.toml": PYPROJECT, "train.py": '# /// script\n# dependencies = ["kit"]\n# ///'})
    node.start(plan)
    assert not Path("train.py.lock").exists()
    make_wheel(node.wheels, "kit", "2.0")
    node.cache = node.root / "another cache"
    assert installed(node.start({**plan, "workers": 1, "nodes": 1})) == {"kit": "2.0"}
    assert installed(node.start(plan)) == {"kit": "1.0"}


def test_a_missing_uv_is_installed_as_a_tool_that_no_release_pins(node, chosen, monkeypatch):
    monkeypatch.setattr(environment, "uv", lambda: None)
    monkeypatch.setattr(packages, "sys", SimpleNamespace(executable=shutil.which("false")))
    monkeypatch.setattr(Base, "of", lambda python: Base(python, sys.version, [], ""))
    tool = chosen(PROJECT)
    assert not tool[1]
    begin_release()
    assert chosen(PROJECT) == tool


def test_a_run_keeps_its_own_link_mode(node, local):
    os.environ["UV_LINK_MODE"] = "hardlink"
    packages.prepare({}, sys.executable, local)
    assert os.environ["UV_LINK_MODE"] == "hardlink"


def test_a_project_in_a_subdirectory_gets_its_local_packages_from_the_tasks_upload(node):
    sources = "[tool.uv.sources]\nown = {path = '../own'}"
    write(node.upload, {"app/pyproject.toml": PYPROJECT.replace("kit", "own") + sources})
    package(node.upload / "own", "own", "")
    assert installed(node.start({"project": "app"})) == {"own": "1.0"}


def test_a_poetry_project_in_a_subdirectory_is_installed_without_the_nodes_packages(node):
    node.preinstall("big", "5.0")
    package(node.upload / "app", "app", "")
    path = node.start(poetry(is_package=True, directory="app"))
    show = "import app, importlib.util; print(app.__file__, importlib.util.find_spec('big'))"
    assert printed(path / "bin/python", "-c", show) == f"{node.local}/code/app/src/app.py None"


def test_a_run_with_cached_packages_imports_nothing_for_an_installation(tmp_path):
    make_wheel(tmp_path / "wheels", "kit", "1.0")
    variables = {"ORCH_PYTHON_CACHE": tmp_path / "cache", "UV_OFFLINE": "1", "UV_FIND_LINKS": tmp_path / "wheels"}

    def imported_by(task):
        plan = {"pip": ["kit"], "script": ["-c", "import kit"]}
        process = launch(plan, tmp_path / task, {**variables, "PYTHONPROFILEIMPORTTIME": "1"})
        _, report = process.communicate(timeout=60)
        assert process.returncode == 0, report
        return {line.rpartition("|")[2].strip() for line in report.splitlines()}

    for_installing = {"logging", "shutil", "subprocess", "venv"}
    assert for_installing <= imported_by("first")
    assert not for_installing & imported_by("second")


def test_a_project_gets_a_wheel_that_was_added_to_its_local_index(node):
    index = '[[tool.uv.index]]\nname = "own"\nurl = "./wheels"\nformat = "flat"\ndefault = true\n'
    write(node.upload, {"pyproject.toml": PYPROJECT + index})
    for version in ("1.0", "2.0"):
        make_wheel(node.upload / "wheels", "kit", version)
        assert installed(node.run(project="."))["kit"] == version
