"""Runs get the Python, the packages and the commit that their directories declare. Extended tests may need an index."""

import json
import platform
import re
import subprocess
import sys
import tarfile
from importlib.metadata import version
from pathlib import Path

import pytest
from uv import find_uv_bin

import orch
from orch.drivers.processes.python_interpreters import find_interpreters
from orch.model.errors import BadRequest, OrchError
from orch.task.packages.versions import numbers
from tests.support.projects import cli, git, package, release, write
from tests.support.sdk_cluster import Running

pytestmark = pytest.mark.slow
TIMEOUT = 120
OFFLINE = {"UV_NO_INDEX": "1", "UV_OFFLINE": "1", "UV_FIND_LINKS": "wheels"}
SIBLINGS = f"{Path(sys.base_prefix).parent}/3.1[1-9]*/bin/python3"
"""Where pyenv keeps other versions."""
PRINT_VERSION = "import platform; print(platform.python_version())"
MLFLOW_STORE = """
    import os, sqlite3
    with sqlite3.connect("mlflow.db") as store:
        store.execute("CREATE TABLE experiments AS SELECT ? AS artifact_location", [os.path.abspath("mlruns/0")])
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    made = Running(tmp_path_factory.mktemp("environment"), {"python.interpreters": SIBLINGS, "python.downloads": "0"})
    yield made
    made.close()


@pytest.fixture(scope="module")
def other():
    """The version and path of a Python with another minor version."""
    for release_number, path in find_interpreters([SIBLINGS]).items():
        if numbers(release_number)[:2] != sys.version_info[:2]:
            return release_number, path
    pytest.skip("there is no other Python beside this interpreter")


@pytest.fixture
def run(running, tmp_path):
    def run(*words, **settings):
        settings = {"cluster": running.cluster, "working_dir": tmp_path, "memory": 300, "env": OFFLINE, **settings}
        if words[0].endswith(".py"):
            return orch.run_script(tmp_path / words[0], **settings).wait("complete", TIMEOUT)
        return orch.run_command(*words, **settings).wait("complete", TIMEOUT)

    return run


def output(job, **which):
    return "\n".join(job.logs(**which))


def test_packages_build_on_the_nodes_own_and_inherited_launchers_see_them(run, tmp_path):
    release(tmp_path / "wheels", "numpy", "99.0")
    release(tmp_path / "wheels", "addon", "1.0", ["numpy", "requests"])
    write(tmp_path, {"test_it.py": "import addon, numpy; print('numpy', numpy.__version__)\ndef test(): pass"})
    job = run("pytest", "-qs", "--disable-plugin-autoload", "test_it.py", pip=["addon"])
    assert f"numpy {version('numpy')}" in output(job)
    assert "warning" not in output(job, stderr=True)
    job = run("python", "-c", "import numpy; print(numpy.V)", pip=["addon", "numpy>=99"])
    assert output(job) == "99.0"
    assert f"replace the preinstalled numpy {version('numpy')} with 99.0" in output(job, stderr=True)


def test_inline_metadata_is_installed_or_fails_the_run(run, tmp_path):
    release(tmp_path / "wheels", "addon", "1.0")
    write(tmp_path, {"s.py": '# /// script\n# dependencies = ["addon"]\n# ///\nimport addon; print(addon.V)'})
    assert output(run("s.py")) == "1.0"
    write(tmp_path, {"s.py": '# /// script\n# dependencies = ["absent"]\n# ///\nprint("ran")'})
    with pytest.raises(OrchError, match="could not install the dependencies of s"):
        run("s.py")


def test_poetry_lock_decides_versions(run, tmp_path):
    for number in ("1.0", "2.0"):
        release(tmp_path / "wheels", "deep", number)
    release(tmp_path / "wheels", "addon", "1.0", ["deep"])
    package(tmp_path, "own", "import deep; print(deep.V)", ["addon"])
    lock = "".join(f'[[package]]\nname = "{name}"\nversion = "1.0"\n' for name in ("addon", "deep"))
    write(tmp_path, {"poetry.lock": lock})
    assert output(run("python", "-c", "import own", project=".")) == "1.0"


def test_a_workspace_member_gets_its_lock_siblings_extras_and_groups(running, tmp_path):
    for name in ("deep", "fast", "lint"):
        release(tmp_path / "wheels", name, "1.0")
    workspace = '[tool.uv]\nno-index = true\nfind-links = ["wheels"]\nworkspace.members = ["packages/*"]\n'
    write(tmp_path, {"pyproject.toml": workspace + "sources.sibling.workspace = true\n"})
    member = tmp_path / "packages/own"
    package(tmp_path / "packages/sibling", "sibling", "from deep import V", ["deep"])
    package(tmp_path / "packages/unrelated", "unrelated", "")
    package(member, "own", "import sibling, fast, lint; print(sibling.V, fast.V, lint.V)", ["sibling"])
    with (member / "pyproject.toml").open("a") as file:
        file.write('[project.optional-dependencies]\ncpu = ["fast"]\n[dependency-groups]\ncheck = ["lint"]\n')
    subprocess.run([find_uv_bin(), "lock", "-q", "--python", sys.executable], cwd=tmp_path, check=True)
    release(tmp_path / "wheels", "deep", "2.0")
    flags = ["-memory=300MiB", "-project", ".", "-extra", "cpu", "-group", "check"]
    done = cli(running, member, "run", *flags, "--", "python", "-c", "import own")
    assert (done.returncode, done.stdout) == (0, "1.0 1.0 1.0\n"), done.stderr
    own_minor = "{}.{}".format(*sys.version_info)
    done = cli(running, member, "shell", *flags, "-python", own_minor, stdin="python -c 'import own'; exit\n")
    assert "1.0 1.0 1.0" in done.stdout, done.stderr


def test_a_script_and_a_project_get_their_python(running, run, tmp_path, other):
    minor = other[0].rpartition(".")[0]
    write(tmp_path, {".python-version": minor, "s.py": PRINT_VERSION})
    assert output(run("s.py")) == other[0]
    done = cli(running, tmp_path, "run", "-memory=300MiB", "-python", platform.python_version(), "s.py")
    assert done.stdout == f"{platform.python_version()}\n"
    write(tmp_path, {"pyproject.toml": '[project]\nname = "own"\nversion = "1"\nrequires-python = ">=3.11"\n'})
    assert output(run("s.py", project=".", env={"UV_OFFLINE": "1"})) == other[0]
    (tmp_path / ".python-version").unlink()
    write(tmp_path, {"pyproject.toml": '[project]\nname = "own"\nversion = "1"\nrequires-python = ">=3.39"\n'})
    with pytest.raises(BadRequest, match=r"pyproject.toml needs Python >=3\.39, but the nodes have only"):
        run("s.py", project=".")


def test_an_mlflow_store_that_has_moved_is_named_in_both_directions(running, tmp_path):
    write(tmp_path, {"s.py": MLFLOW_STORE})
    done = cli(running, tmp_path, "run", "-memory=300MiB", "-output=mlflow.db", "s.py")
    assert re.search(
        r"Warning: the MLflow store in 'mlflow.db' keeps artifacts in '\S*/local/code/mlruns'", done.stderr
    )
    (tmp_path / "mlflow.db").unlink()
    subprocess.run([sys.executable, "s.py"], cwd=tmp_path, check=True)
    done = cli(running, tmp_path, "run", "-memory=300MiB", "--", "true")
    assert f"keeps artifacts in '{tmp_path}/mlruns', which this run cannot reach" in done.stderr


def test_a_run_knows_its_commit_and_starts_a_program_from_windows(running, tmp_path):
    (tmp_path / "run.sh").write_bytes(b"#!/bin/sh\r\ngit describe --tags\r\ngit remote get-url origin\r\n")
    for words in ("init -q", "add -A", "commit -qm first", "tag v1.2.0", "remote add origin https://a:b@example.com/c"):
        git(tmp_path, *words.split())
    done = cli(running, tmp_path, "run", "-memory=300MiB", "--", "./run.sh")
    assert (done.returncode, done.stdout) == (0, "v1.2.0\nhttps://example.com/c\n"), done.stderr
    assert "CRLF" in done.stderr
    assert "The run wrote" not in done.stderr
    job = orch.run_command("true", cluster=running.cluster, working_dir=tmp_path, memory=100).wait("complete", TIMEOUT)
    assert job.describe()["Orch"]["Run"]["Commit"] == git(tmp_path, "rev-parse", "HEAD")


@pytest.mark.extended
def test_uv_downloads_a_python_that_the_node_lacks(tmp_path, tmp_path_factory, other):
    major, minor, patch = numbers(other[0])
    unused = {"site-packages", "test", "__pycache__", "idlelib"}

    def needed(info):
        """uv rejects an archive with an absolute link."""
        return None if Path(info.name).name in unused or info.linkname.startswith("/") else info

    with tarfile.open(tmp_path / "python.tar.gz", "w:gz", compresslevel=1) as tar:
        tar.add(other[1].parents[1], "python", filter=needed)
    download = {
        "name": "cpython",
        "arch": {"family": platform.machine(), "variant": None},
        "os": "linux",
        "libc": "gnu",
    }
    download.update(major=major, minor=minor, patch=patch, prerelease="", url="file:///local/code/python.tar.gz")
    write(tmp_path, {"downloads.json": json.dumps({"python": download}), "s.py": PRINT_VERSION})
    running = Running(tmp_path_factory.mktemp("download"), {"python.interpreters": ""}, nodes=1)
    try:
        for is_first in (True, False):
            env = {"UV_PYTHON_DOWNLOADS_JSON_URL": "/local/code/downloads.json"}
            # Unlike the builds that uv downloads, this build finds its library by an absolute path.
            env["LD_LIBRARY_PATH"] = f"/python-cache/pythons/cpython-{other[0]}-linux-{platform.machine()}-gnu/lib"
            settings = {"cluster": running.cluster, "working_dir": tmp_path, "memory": 500, "env": env}
            job = orch.run_script(tmp_path / "s.py", python=f"{major}.{minor}", **settings).wait("complete", TIMEOUT)
            assert output(job) == other[0]
            assert ("installing Python" in output(job, stderr=True)) == is_first
    finally:
        running.close()
