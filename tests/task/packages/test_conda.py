"""The real solver installs an `environment.yml` from a channel that the test builds."""

import hashlib
import io
import json
import os
import sys
import tarfile
from pathlib import Path

import pytest

from orch.task.environment import RELEASE_VARIABLE
from tests.support.packages import make_wheel
from tests.support.projects import write
from tests.task.packages.node import installed, printed

SITE = "lib/python{}.{}/site-packages".format(*sys.version_info)
PLACEHOLDER = "/opt/placeholder"


def publish(channel, name, version, files, needs=()):
    """A file may have `PLACEHOLDER` in place of the prefix."""
    record = {"name": name, "version": version, "build": "0", "build_number": 0, "depends": list(needs)}
    paths = [
        {"_path": path, "path_type": "hardlink", "file_mode": "text", "prefix_placeholder": PLACEHOLDER}
        for path in files
    ]
    info = {"info/index.json": json.dumps(record), "info/paths.json": json.dumps({"paths_version": 1, "paths": paths})}
    archive, listing = channel / f"noarch/{name}-{version}-0.tar.bz2", channel / "noarch/repodata.json"
    archive.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(archive, "w:bz2") as tar:
        for path, text in {**info, **files}.items():
            member = tarfile.TarInfo(path)
            member.size, member.mode = len(text), 0o755
            tar.addfile(member, io.BytesIO(text.encode()))
    index = json.loads(listing.read_text()) if listing.exists() else {"packages": {}}
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    index["packages"][archive.name] = {**record, "subdir": "noarch", "sha256": digest}
    listing.write_text(json.dumps(index))


def publish_tool(channel, version):
    activation = {"etc/conda/activate.d/tool.sh": 'export TOOL_HOME="$CONDA_PREFIX/share"'}
    publish(channel, "tool", version, {"bin/tool": f"#!/bin/sh\necho {version} {PLACEHOLDER}", **activation})


@pytest.fixture
def channel(node):
    """The channel's Python is a virtual environment of this interpreter, and its pip is this interpreter's."""
    path, real = node.root / "channel", os.path.realpath(sys.executable)
    wrapper = f'#!/bin/bash\nexec -a {PLACEHOLDER}/bin/python {real} "$@"'
    publish(path, "python", "3.14.0", {"bin/python": wrapper, "pyvenv.cfg": f"home = {Path(real).parent}"})
    publish(path, "pip", "1", {f"{SITE}/pip.pth": str(node.root / "tools")})
    for name in ("kit", "base"):
        metadata = {f"{SITE}/{name}-0.9.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 0.9\n"}
        files = {f"{SITE}/{name}.py": "V = 'conda'", f"share/{name}/data": "data", **metadata}
        publish(path, name, "0.9", files, ["python"])
    for version in ("1.0", "2.0"):
        publish_tool(path, version)
    os.environ["CONDA_CHANNEL_ALIAS"] = node.root.as_uri()
    return path


def environment(node, dependencies, more=""):
    write(node.upload, {"envs/environment.yml": f"channels: [channel]\ndependencies: {dependencies}\n{more}"})
    return {"requirements": "envs/environment.yml"}


def test_programs_activation_scripts_and_variables_reach_the_run(node, channel, capfd):
    os.environ["RATE"] = "own"
    settings = environment(node, "['channel::tool <2', sel(win): absent]", "variables: {MODE: fast, RATE: 1}")
    before = dict(os.environ)
    for _ in range(2):
        os.environ.clear()
        os.environ |= before
        node.run(**settings)
        prefix = os.environ["CONDA_PREFIX"]
        assert printed("tool") == f"1.0 {prefix}"
        assert [os.environ[name] for name in ("MODE", "RATE", "TOOL_HOME")] == ["fast", "own", f"{prefix}/share"]
        assert os.environ["PATH"] == f"{prefix}/bin:{before['PATH']}"
    assert capfd.readouterr().err.count("installing the conda packages") == 1
    assert not Path(prefix, "bin/tool").stat().st_mode & 0o222


@pytest.mark.slow
def test_pip_runs_after_conda_in_condas_python(node, channel):
    node.preinstall("big", "5.0")
    make_wheel(node.upload / "envs/wheels", "top", "1.0", needs=["kit>=1", "base"])
    write(node.upload, {"envs/more.txt": "top"})
    path = node.run(**environment(node, "[kit=0.9, base, pip: [-f wheels, -r more.txt]]"))
    assert installed(path) == {"top": "1.0", "kit": "1.0"}
    show = "import base, importlib.util, sys; print(base.V, importlib.util.find_spec('big'))"
    assert printed(path / "bin/python", "-c", show) == "conda None"
    assert (path / "share/base/data").read_text() == "data"
    assert sorted(path.name for path in Path("envs").iterdir()) == ["environment.yml", "more.txt", "wheels"]


def test_an_environment_without_a_solution_fails_the_run_with_the_solvers_reason(node, channel, capfd):
    with pytest.raises(SystemExit, match=r"could not install the conda packages of envs/environment\.yml"):
        node.run(**environment(node, "[tool, sel(unix): absent]"))
    assert "absent" in capfd.readouterr().err


@pytest.mark.parametrize(("release", "nodes"), [("0123456789abcdef", 1), ("", 2)])
def test_a_task_on_another_node_gets_the_first_tasks_builds(node, channel, api, monkeypatch, release, nodes):
    monkeypatch.setattr("orch.task.packages.conda_prefix.digest", lambda *_: "")  # as for a remote channel
    os.environ[RELEASE_VARIABLE] = release
    plan = {**node.plan(**environment(node, "[tool]")), "nodes": nodes}
    before = dict(os.environ)
    node.start(plan)
    publish_tool(channel, "3.0")
    node.cache = node.root / "another-cache"
    os.environ.clear()
    os.environ.update(before)
    node.start(plan)
    assert printed("tool").startswith(f"2.0 {node.cache}")
