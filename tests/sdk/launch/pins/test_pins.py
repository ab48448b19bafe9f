"""What the submitter reads from a project's files, and what the submitter concludes from the nodes' Pythons."""

import contextlib
import random
import sys

import pytest
from packaging.specifiers import SpecifierSet

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import conda, python
from orch.sdk.launch.pins.packages import packages_of
from orch.sdk.launch.pins.python import Offer
from orch.sdk.launch.pins.run_environment import RunEnvironment
from orch.task.packages import installer
from orch.task.packages.installer import concurrency
from orch.task.packages.versions import allows
from tests.support.cases import cases
from tests.support.projects import write

CONDA = """
name: paper
channels: [pytorch, defaults]
dependencies:
  - python=3.10
  - pytorch::pytorch=1.11.0=py3.10_cuda11.3
  - cudatoolkit=11.3
  - numpy>=1.19, <2
  - scipy
  - pip:
    - scipy==1.9.1
    - -r more.txt
    - -e .
"""
POETRY = """
[tool.poetry]
name = "app"
[tool.poetry.dependencies]
python = "^3.10"
six = "~1.15"
uvicorn = {version = "^0.2.3", extras = ["standard"], python = "<3.13"}
plots = {version = "*", optional = true}
tool = {git = "https://example.com/tool.git", branch = "main"}
[tool.poetry.extras]
viz = ["plots"]
[tool.poetry.group.dev.dependencies]
pytest = "7.1.0"
[tool.poetry.group.docs]
optional = true
dependencies = {mkdocs = "*"}
"""
POETRY_LOCK = """
[[package]]
name = "Six"
version = "1.15.0"
[[package]]
name = "tool"
version = "1"
source = {type = "git", url = "https://example.com/tool.git", resolved_reference = "abc"}
[[package]]
name = "numpy"
version = "1.26.4"
markers = "python_version < '3.12'"
[[package]]
name = "numpy"
version = "2.1.0"
markers = {main = "python_version >= '3.12'"}
"""
SCRIPT = '# /// script\n# requires-python = ">=3.12"\n# dependencies = [\n#   "rich",\n# ]\n# ///\nprint(1)\n'


def test_specifiers_mean_what_they_mean_to_packaging():
    chance = random.Random(1)
    for _ in range(2000):
        sign = chance.choice(["==", "!=", "~=", "<", "<=", ">", ">="])
        bound = ".".join(["3", *(str(chance.randrange(3)) for _ in range(chance.randint(1, 2)))])
        specifier = sign + bound + ".*" * (sign in ("==", "!=") and chance.random() < 0.5)
        version = f"3.{chance.randrange(3)}.{chance.randrange(3)}"
        assert allows(specifier, version) == (version in SpecifierSet(specifier)), (specifier, version)


def test_a_conda_environment_keeps_all_its_entries_and_gets_the_runs_python(tmp_path):
    write(tmp_path, {"envs/environment.yml": CONDA, "envs/more.txt": "", "envs/setup.py": ""})

    def read(version):
        settings = {"requirements": "envs/environment.yml", "python": version}
        return RunEnvironment(tmp_path, settings, {"command": ["true"]}, {}, uploads_directory=True).packages

    environment = read("3.10").pins["conda"]
    assert (environment["directory"], environment["channels"]) == ("envs", ["pytorch", "defaults"])
    assert environment["specs"][1:3] == ["pytorch::pytorch=1.11.0=py3.10_cuda11.3", "cudatoolkit=11.3"]
    assert environment["specs"][-2:] == ["pip", "python 3.10.*"]
    assert tmp_path / "envs/more.txt" in read(">=3.9").paths
    with pytest.raises(BadRequest, match=r"the run needs Python 3\.12, but envs/environment.yml asks for python=3\.10"):
        read("3.12")


def test_a_project_with_only_setup_py_is_installed_as_editable(tmp_path):
    write(tmp_path, {"setup.py": "", "pyproject.toml": "[tool.black]\n"})
    packages = packages_of(tmp_path, {"project": ".[train]"}, None, {})
    assert packages.pip == ["-e ./.[train]"]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"project": ".", "extras": ["vis"]}, 'no extra "vis".*Its extras: viz'),
        ({"project": ".", "groups": ["test"]}, "Its groups: dev, docs"),
        ({"extras": ["viz"]}, "add -project"),
        ({"requirements": "poetry.lock"}, "use -project"),
        ({"python": 3.10}, "a version as text"),
    ],
)
def test_a_wrong_selection_is_rejected(tmp_path, settings, message):
    write(tmp_path, {"pyproject.toml": POETRY, "poetry.lock": POETRY_LOCK})
    with pytest.raises(BadRequest, match=message):
        RunEnvironment(tmp_path, settings, {"command": ["true"]}, settings.get("env", {}), uploads_directory=True)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_from_windows_are_read(tmp_path, encoding):
    for name, text in {".python-version": "# ours\n3.12\n", "environment.yml": CONDA}.items():
        (tmp_path / name).write_text(text, encoding, newline="\r\n")
    (tmp_path / "s.py").write_text(f"# coding: cp1252\n# é\n{SCRIPT}", "cp1252", newline="\r\n")
    packages = packages_of(tmp_path, {}, tmp_path / "s.py", {})
    assert ("rich" in packages.pins["inline"]["metadata"], packages.python.specifier) == (True, ">=3.12")
    assert python.version_file(tmp_path).specifier == "==3.12.*"
    assert conda.read(tmp_path / "environment.yml", tmp_path)["specs"][0] == "python=3.10"


@pytest.mark.slow
@pytest.mark.parametrize("count", [60, pytest.param(300, marks=pytest.mark.extended)])
def test_damaged_files_are_read_or_rejected(tmp_path, count):
    chance = random.Random(2)
    samples = {"pyproject.toml": POETRY, "poetry.lock": POETRY_LOCK, "environment.yml": CONDA, "s.py": SCRIPT}
    samples[".python-version"] = "3.12.1\n"
    for _ in range(count):
        name = chance.choice(list(samples))
        start = chance.randrange(len(samples[name]))
        inserted = chance.choice(["", "[]", "1", "{}", '"', "\n", "true", "^", ": ", "\0"])
        write(
            tmp_path, {**samples, name: samples[name][:start] + inserted + samples[name][start + chance.randrange(9) :]}
        )
        settings = {"project": "."} if name.startswith("p") else {"requirements": "environment.yml"}
        plan = {"command": ["true"]}
        if name in ("s.py", ".python-version"):
            settings, plan = {}, {"script": ["--", "s.py"]} if name == "s.py" else plan
        write(tmp_path, {"more.txt": ""})
        with contextlib.suppress(BadRequest):
            RunEnvironment(tmp_path, settings, plan, {}, uploads_directory=True)


OLD = Offer("3.11.7", ["3.11.7"], downloads=False)
BOTH = Offer("3.11.7", ["3.11.7", "3.12.1"], downloads=False)


def request_for(root, files, plan=None, **settings):
    write(root, files)
    environment = RunEnvironment(
        root, {"image": "any", **settings}, plan or {"command": ["true"]}, {}, uploads_directory=True
    )
    return environment.plan(None)["pins"].get("python", {}).get("specifier")


RANGE = {"pyproject.toml": "[project]\nrequires-python = '>=3.10'"}


def test_the_directorys_pin_is_required_unless_the_run_chooses(tmp_path):
    assert request_for(tmp_path, {}) is None
    assert request_for(tmp_path, RANGE) == ">=3.10"
    assert request_for(tmp_path, {".python-version": "3.12.4"}) == "==3.12.4"
    assert request_for(tmp_path, {".python-version": "my-env"}, python="3.9") == "==3.9.*"
    assert request_for(tmp_path, {}, python="<3.12", project=".") == "<3.12,>=3.10"


@cases(
    "files, plan, message",
    a_name=({".python-version": "my-env"}, None, "no version of CPython"),
    no_specifier=({"pyproject.toml": "[project]\nrequires-python = '3.9+'"}, None, "no specifier"),
    a_contradiction=({".python-version": "3.9", **RANGE}, None, r"needs Python 3\.9, but requires-python"),
    a_function=({".python-version": "3.9"}, {"calls": 1}, "a function from this program needs"),
)
def test_a_pin_of_python_is_rejected_for(tmp_path, files, plan, message):
    with pytest.raises(BadRequest, match=message):
        request_for(tmp_path, files, plan)


def test_a_version_selects_nodes_or_is_rejected():
    request = {"specifier": ">=3.12", "source": "requires-python"}
    assert python.constraint(request, [BOTH], may_download=True) is None
    assert python.constraint(request, [OLD, BOTH], may_download=True)["RTarget"] == "3.12.1"
    assert python.constraint(request, [OLD, OLD._replace(downloads=True)], may_download=True)["RTarget"] == "1"
    with pytest.raises(BadRequest, match=r"needs Python >=3\.12, but the nodes have only 3\.11\.7"):
        python.constraint(request, [OLD._replace(downloads=True)], may_download=False)


def test_installers_fit_in_the_memory_of_a_run_on_a_large_host(monkeypatch):
    monkeypatch.setattr("os.cpu_count", lambda: 208)
    monkeypatch.setenv("NOMAD_MEMORY_LIMIT", "1024")
    assert concurrency() == {"UV_CONCURRENT_INSTALLS": "4", "UV_CONCURRENT_BUILDS": "1"}


def test_a_long_installation_reports_its_progress(tmp_path, monkeypatch):
    """The installer exits once it has been reported on."""
    target = tmp_path / "cache/environment"
    write(target, {"lib/a.py": "", "lib/b.py": "", "lib/__pycache__/a.pyc": "", "lib/tests/c.py": ""})
    log = tmp_path / "log"
    program = f"import time\nwhile 'still' not in open({str(log)!r}).read(): time.sleep(0.01)"
    monkeypatch.setattr(installer, "PROGRESS_SECONDS", 0.01)
    with log.open("w") as file, contextlib.redirect_stderr(file):
        installer.install("torch", [sys.executable, "-c", program], target)
    assert log.read_text().splitlines()[1].endswith(" s: compiled 1 of 2 Python files")


def test_bytecode_is_compiled_for_all_but_the_tests_of_packages(tmp_path, monkeypatch, capfd):
    target, upload = tmp_path / "tests/environment", tmp_path / "upload"
    files = {"module.py": "", "contests/rules.py": "", "tests/test_it.py": "", "broken.py": "print 1"}
    write(target / "lib/site-packages/package", files)
    write(upload, {"compileall.py": ""})
    (target / "bin").mkdir()
    (target / "bin/python").symlink_to(sys.executable)
    monkeypatch.chdir(upload)
    monkeypatch.setenv("PYTHONPATH", str(upload))
    installer.compile_bytecode(target)
    assert sorted(path.name.partition(".")[0] for path in target.rglob("*.pyc")) == ["module", "rules"]
    assert capfd.readouterr().err == ""
