"""A lock is installed as written, or the run is rejected. The extended tests compare with Poetry."""

import hashlib
import os
import re
import shutil
import subprocess
import sys
from contextlib import nullcontext
from importlib.metadata import version

import pytest
from uv import find_uv_bin

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import poetry
from orch.sdk.launch.pins.packages import UNREAD_LOCKS, packages_of
from orch.sdk.launch.pins.run_environment import RunEnvironment
from orch.task.packages.installation import _uv
from tests.support.cases import cases
from tests.support.packages import launch, make_wheel, serving
from tests.support.programs import program
from tests.support.projects import git, package, write

pytestmark = pytest.mark.slow
INDEXES = {
    "main": ["lib 1.0", "lib 2.0", "lib 3.0", "lib 9.0", "top 1.0 lib<3"],
    "cpu": ["lib 1.0+cpu", "aux 1.0"],
    "gpu": ["lib 1.0+gpu"],
    "both": ["lib 1.0", "lib 1.0+cpu"],
    "more": ["lib 10.0", "aux 2.0"],
    "default": ["lib 1.0", "lib 99.0", "aux 99.0"],
}
PRIORITIES = {"main": "primary", "cpu": "explicit", "gpu": "explicit", "more": "supplemental"}
SHOW = """
import importlib.util
print(", ".join(f"{name} {__import__(name).V}" for name in ("aux", "lib", "top") if importlib.util.find_spec(name)))
"""
WHEEL = "lib-1.0-py3-none-any.whl"
BY_EXTRA = """lib = [{markers = "extra != 'gpu'", source = "cpu"}, {markers = "extra == 'gpu'", source = "gpu"}]"""
BUILDS = """dependencies = ["lib==1.0+cpu ; extra != 'gpu'"]\noptional-dependencies.gpu = ["lib==1.0+gpu"]"""
GROUPS = """[tool.poetry.group.dev.dependencies]\nlib = "1.0"
[tool.poetry.group.Docs]\noptional = true\ndependencies.top = "*"\n"""
CASES = {  # the keys of [project], Poetry's dependencies, the run's settings, and what Poetry installs
    "any": ("", 'lib = "*"', {}, "lib 9.0 main"),
    "indirect": ("", 'top = "^1"', {}, "lib 2.0 main, top 1.0 main"),
    "file": ('dependencies = ["lib"]', f'lib.path = "vendor/{WHEEL}"', {}, "lib 1.0 vendor"),
    "editable": ("", 'aux = {path = "vendor/aux", develop = true}', {}, "aux own, lib 1.0 main"),
    "directory": ("", 'aux.path = "vendor/aux"', {}, "aux own, lib 1.0 main"),
    "url": ("", f'lib.url = "URL/default/lib/{WHEEL}"', {}, "lib 1.0 default"),
    "explicit": ("", 'lib = "1.0"\naux = {version = "*", source = "cpu"}', {}, "aux 1.0 cpu, lib 1.0 main"),
    "supplemental": ("", 'aux = "*"', {}, "aux 2.0 more"),
    "with-extra": (BUILDS, BY_EXTRA, {"extras": ["gpu"]}, "lib 1.0+gpu gpu"),
    "without-extra": (BUILDS, BY_EXTRA, {}, "lib 1.0+cpu cpu"),
    "exclusive-extras": (
        'optional-dependencies = {cpu = ["lib==1.0"], gpu = ["lib==1.0"]}',
        BY_EXTRA.replace("!= 'gpu'", "!= 'gpu' and extra == 'cpu'").replace("== 'gpu'", "== 'gpu' and extra != 'cpu'"),
        {"extras": ["gpu"]},
        "lib 1.0+gpu gpu",
    ),
    "by-platform": (
        "",
        'lib = [{version = "*", platform = "!=win32", source = "cpu"}, {version = "2.0", platform = "win32"}]',
        {},
        "lib 1.0+cpu cpu",
    ),
    "python-above": ("", f'lib = {{version = "1.0", python = ">3.{sys.version_info[1]}"}}', {}, "lib 1.0 main"),
    "python-other": ("", 'lib = {version = "1.0", python = "~3.6 || ~3.10"}', {}, ""),
    "alternatives": ("", 'lib = "^1 || ^3"\ntop = "*"', {}, "lib 1.0 main, top 1.0 main"),
    "default-groups": ("", GROUPS, {}, "lib 1.0 main"),
    "optional-group": ("", GROUPS, {"groups": ["docs"]}, "lib 1.0 main, top 1.0 main"),
}


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    top = tmp_path_factory.mktemp("indexes")
    for index, releases in INDEXES.items():
        for name, number, *needs in map(str.split, releases):
            make_wheel(top / index / name, name, number, origin=index, needs=needs)
    with serving(top) as address:
        yield address


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "user-cache"))
    (tmp_path / "project").mkdir()
    return tmp_path / "project"


@pytest.fixture
def run(root, url, tmp_path_factory):
    """Gives the output of a run, which is None after a failure, and the task's messages."""

    def run(code=SHOW, env=(), **settings):
        packages = packages_of(root, settings, None, {})
        local = tmp_path_factory.mktemp("local")
        shutil.copytree(root, local / "code")
        plan = {key: getattr(packages, key) for key in ("pip", "requirements", "project", "pins")}
        variables = {"UV_DEFAULT_INDEX": f"{url}/default", "ORCH_PYTHON_CACHE": root.parent / "a cache", **dict(env)}
        task = launch({**plan, "script": ["-c", code]}, local, variables)
        output, messages = task.communicate(timeout=120)
        print(messages)
        return None if task.returncode else output.strip(), messages

    return run


def write_project(root, url, dependencies, standard="", priorities=PRIORITIES):
    make_wheel(root / "vendor", "lib", "1.0", origin="vendor")
    package(root / "vendor/aux", "aux", "V = 'own'", ["lib<2"])
    text = f'[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.10"\n{standard}\n'
    text += f"[tool.poetry]\npackage-mode = false\n[tool.poetry.dependencies]\n{dependencies.replace('URL', url)}\n"
    for name, priority in priorities.items():
        text += f'[[tool.poetry.source]]\nname = "{name}"\nurl = "{url}/{name}"\npriority = "{priority}"\n'
    write(root, {"pyproject.toml": text})


def sha256(wheel):
    return hashlib.sha256(wheel.read_bytes()).hexdigest()


def lock_entry(root, url, index, keys='groups = ["main"]'):
    """`lib` 1.0 of an index."""
    digest = sha256(make_wheel(root.parent, "lib", "1.0", origin=index))
    text = f'[[package]]\nname = "lib"\nversion = "1.0"\nfiles = [{{file = "{WHEEL}", hash = "sha256:{digest}"}}]\n'
    if index != "default":
        text += f'source = {{type = "legacy", url = "{url}/{index}", reference = "{index}"}}\n'
    return f"{text}{keys}\n"


def spoil_hashes(path):
    path.write_text(re.sub(r"[0-9a-f]{64}", "0" * 64, path.read_text()))


@pytest.mark.parametrize("case", CASES)
def test_a_poetry_project_without_a_lock(root, url, run, case):
    standard, dependencies, settings, expected = CASES[case]
    write_project(root, url, dependencies, standard)
    output, messages = run(project=".", **settings)
    assert output == (None if case == "supplemental" else expected)
    assert "warning" not in messages and ("poetry lock" in messages) == (case == "supplemental")


@pytest.mark.extended
@pytest.mark.parametrize("case", CASES)
def test_a_run_installs_what_poetry_installs(root, url, run, tmp_path, case):
    standard, dependencies, settings, expected = CASES[case]
    write_project(root, url, dependencies, standard)
    subprocess.run([find_uv_bin(), "venv", "-q", "-p", sys.executable, tmp_path / "venv"], check=True)
    env = {"PATH": os.defpath, "HOME": tmp_path, "VIRTUAL_ENV": tmp_path / "venv", "POETRY_KEYRING_ENABLED": "false"}
    flags = [f"--extras={name}" for name in settings.get("extras", ())]
    flags += [f"--with={name}" for name in settings.get("groups", ())]
    subprocess.run([program("poetry"), "install", *flags], cwd=root, env=env, check=True)
    assert subprocess.check_output([tmp_path / "venv/bin/python", "-c", SHOW], text=True).strip() == expected
    output, messages = run(project=".", **settings)
    assert output == expected and "warning" not in messages
    if expected:
        spoil_hashes(root / "poetry.lock")
        output, messages = run(project=".", **settings)
        assert output is None and "Hash mismatch" in messages


@pytest.mark.parametrize("keys", ['groups = ["main"]', ""], ids=["poetry-2", "poetry-1"])
@pytest.mark.parametrize("index", ["main", "default", "both"])
def test_poetry_lock_decides_the_source_and_the_hash(root, url, run, index, keys):
    write_project(root, url, 'lib = "*"', priorities={} if index == "default" else {index: "primary"})
    write(root, {"poetry.lock": lock_entry(root, url, index, keys)})
    output, messages = run(project=".")
    assert output == f"lib 1.0 {index}" and "warning" not in messages
    assert run(project=".") == (output, "")
    spoil_hashes(root / "poetry.lock")
    output, messages = run(project=".")
    assert output is None and "Hash mismatch" in messages


def test_poetry_lock_decides_the_commit(root, url, run, tmp_path):
    repository = tmp_path / "lib.git"
    for number in (1, 2):
        package(repository, "lib", f"V = {number}")
        for words in ("init -q", "add -A", "commit -qm next"):
            git(repository, *words.split())
    write_project(root, url, f'lib.git = "{repository.as_uri()}"')
    assert run(project=".")[0] == "lib 2"
    commit = git(repository, "rev-parse", "HEAD~")
    source = f'type = "git", url = "{repository.as_uri()}", reference = "HEAD", resolved_reference = "{commit}"'
    write(root, {"poetry.lock": f'[[package]]\nname="lib"\nversion="1.0"\ngroups=["main"]\nsource={{{source}}}'})
    assert run(project=".")[0] == "lib 1"


@pytest.mark.parametrize("priority", ["primary", "explicit"])
def test_a_source_gets_the_login_in_poetrys_variables(root, run, tmp_path, priority):
    make_wheel(tmp_path / "our-index/lib", "lib", "1.0", origin="ours")
    login = {"POETRY_HTTP_BASIC_OUR_INDEX_USERNAME": "user", "POETRY_HTTP_BASIC_OUR_INDEX_PASSWORD": "word"}
    with serving(tmp_path, login="user:word") as url:
        write_project(root, url, 'lib = {version = "*", source = "our-index"}', priorities={"our-index": priority})
        assert run(project=".")[0] is None
        assert run(project=".", env=login)[0] == "lib 1.0 ours"


def test_an_extra_may_name_another_extra_as_with_pip(root, url, run):
    write_project(root, url, "", 'optional-dependencies = {a = ["lib<2"], b = ["app[a]"]}')
    assert run(project=".", extras=["b"])[0] == "lib 1.0 main"


@cases(
    "dependency, keys, name",
    a_package=('top = "*"', 'groups = ["main"]', "top"),
    what_an_extra_needs=('lib = {version = "*", extras = ["toml"]}', 'extras.toml = ["aux"]', "aux"),
)
def test_a_poetry_lock_is_rejected_if_it_lacks(root, url, run, dependency, keys, name):
    write_project(root, url, dependency)
    write(root, {"poetry.lock": lock_entry(root, url, "main", keys)})
    with pytest.raises(BadRequest, match=f"does not decide the version of {name}: run `poetry lock`"):
        run(project=".")


def test_pyproject_chooses_among_the_entries_of_poetry_1(root, url, run):
    write_project(root, url, 'lib = [{version = "<3", platform = "!=win32"}, {version = "3.0", platform = "win32"}]')
    entry = lock_entry(root, url, "main", "")
    write(root, {"poetry.lock": entry + entry.replace('"1.0"', '"3.0"')})
    output, messages = run(project=".")
    assert output == "lib 1.0 main" and "warning" not in messages
    spoil_hashes(root / "poetry.lock")
    assert run(project=".")[0] is None


@pytest.mark.parametrize(
    ("keys", "is_locked"),
    [
        ('git = "git@localhost:team/lib.git"', True),
        ('git = "ssh://git@localhost/team/lib"', True),
        ('git = "git@localhost:fork/lib.git"', False),
        ('git = "git@localhost:team/lib.git", subdirectory = "next"', False),
    ],
)
def test_a_lock_of_another_repository_is_stale(root, url, keys, is_locked):
    write_project(root, url, f"lib = {{{keys}}}")
    source = 'type = "git", url = "git@localhost:team/lib.git", reference = "HEAD", resolved_reference = "abc"'
    write(root, {"poetry.lock": f'[[package]]\nname="lib"\nversion="1.0"\ngroups=["main"]\nsource={{{source}}}'})
    with nullcontext() if is_locked else pytest.raises(BadRequest, match="does not decide the version of lib"):
        assert packages_of(root, {"project": "."}, None, {}).pins["poetry"]["packages"][0]["url"].endswith("@abc")


def test_uvs_settings_do_not_change_what_a_poetry_lock_installs(root, url, run):
    write_project(root, url, 'lib = "*"\n[tool.uv]\nexclude-dependencies = ["lib"]')
    write(root, {"poetry.lock": lock_entry(root, url, "main")})
    assert run(project=".")[0] == "lib 1.0 main"


@pytest.mark.parametrize("has_program", [True, False])
def test_the_package_uv_need_not_have_its_program_on_the_path(tmp_path, monkeypatch, has_program):
    monkeypatch.setattr("orch.task.environment.uv", lambda: None)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(make_wheel(tmp_path / "wheels", "uv", "99.0").parent))
    if not has_program:
        pytest.importorskip("pip")
        write(tmp_path, {"uv.py": "def find_uv_bin(): raise FileNotFoundError"})
    assert (version("uv") if has_program else "99.0") in subprocess.check_output([_uv(tmp_path), "-V"], text=True)


def test_what_only_poetry_could_honour_is_rejected(root, url):
    write_project(root, url, 'lib = "1.0 || 3.0"\ntop = {version = "*", allow-prereleases = true}')
    write(root, {"poetry.toml": 'installer.no-binary = ["lib"]\nvirtualenvs.in-project = true'})
    with pytest.raises(
        BadRequest, match=r"1\.0 \|\| 3\.0.*allow-prereleases of top.*installer\.no-binary in poetry\.toml"
    ):
        packages_of(root, {"project": "."}, None, {})
    write_project(root, url, 'lib = {version = "*", source = "absent"}')
    with pytest.raises(BadRequest, match='lib names the source "absent"'):
        packages_of(root, {"project": "."}, None, {})


@pytest.mark.parametrize(
    ("constraint", "specifier"),
    [("*", ""), ("^3.10", ">=3.10,<4.0"), ("~2.7 || ^3.6", ">=3.6,<4.0"), ("~3.9 || ~3.11", ">=3.9,<3.12,!=3.10.*")],
)
def test_poetrys_python_becomes_a_specifier(constraint, specifier):
    assert poetry.specifier(constraint) == specifier


@pytest.mark.parametrize("name", ["requirements.txt", "pylock.toml"])
def test_a_hashed_package_is_installed_although_the_node_has_its_version(root, run, name):
    number = version("click")
    wheel = make_wheel(root / "wheels", "click", number, origin="locked")
    pylock = f'lock-version = "1.0"\ncreated-by = "test"\n[[packages]]\nname = "click"\nversion = "{number}"\n'
    pylock += f'wheels = [{{path = "wheels/{wheel.name}", hashes = {{sha256 = "{sha256(wheel)}"}}}}]'
    hashed = f"-f wheels\nClick=={number} \\\n  --hash=sha256:{sha256(wheel)}"
    write(root, {"pylock.toml": pylock, "requirements.txt": hashed})
    assert run("import click; print(click.V)", requirements=name)[0] == f"{number} locked"
    spoil_hashes(root / name)
    output, messages = run(requirements=name)
    assert output is None and re.search("Hash mismatch|DO NOT MATCH THE HASHES", messages)


@pytest.mark.parametrize("source", ['index = "main"', f'path = "vendor/{WHEEL}"'])
def test_uv_lock_decides_the_source_and_the_hash(root, url, run, source):
    make_wheel(root / "vendor", "lib", "1.0", origin="main")
    text = f'[project]\nname = "app"\nversion = "1"\ndependencies = ["lib<2"]\n[tool.uv]\nsources.lib = {{{source}}}\n'
    write(root, {"pyproject.toml": text + f'index = [{{name = "main", url = "{url}/main", explicit = true}}]'})
    subprocess.run([find_uv_bin(), "lock", "-q", "-p", sys.executable], cwd=root, check=True)
    assert run(project=".")[0] == "lib 1.0 main"
    if "path" in source:  # these indexes publish no hashes, so uv locks none
        make_wheel(root / "vendor", "lib", "1.0", origin="other")
        assert run(project=".")[0] is None


@pytest.mark.parametrize("name", [*UNREAD_LOCKS, "pylock.gpu.toml"])
def test_a_lock_that_is_not_installed_is_named(root, name):
    write(root, {name: "", "pyproject.toml": '[project]\nname = "app"\nversion = "1"\n'})
    [warning] = RunEnvironment(root, {}, {"command": ["true"]}, {}, uploads_directory=True).warnings
    assert name in warning
    with pytest.raises(BadRequest, match=f"would not get the versions in .*{name}"):
        packages_of(root, {"project": "."}, None, {})
    if name in UNREAD_LOCKS:
        with pytest.raises(BadRequest, match=f"a run cannot install {name}"):
            packages_of(root, {"requirements": name}, None, {})
