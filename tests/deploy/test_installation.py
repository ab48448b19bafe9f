"""No command that the project gives for installing orch replaces a host's Ray."""

import os
import re
import subprocess
import sys
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.support.cases import cases
from tests.support.packages import make_wheel
from tests.support.paths import ROOT

PIN = "$(pip list --format=freeze | grep ^ray==)"
INSTALLS_ORCH = re.compile(r"pip install .*(orch-\*\.whl|\$\{local\.requirement\})|pip install \.")


def test_every_command_pins_the_installed_ray_or_has_a_virtual_environment_of_its_own():
    recipes = [path for path in (ROOT / "deploy").rglob("*") if path.suffix in (".yaml", ".tf", "") and path.is_file()]
    pinned, unguarded = set(), []
    for path in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *recipes):
        lines = path.read_text(encoding="utf-8").splitlines()
        for previous, line in zip(["", *lines], lines, strict=False):
            if not INSTALLS_ORCH.search(line):
                continue
            if PIN in line:
                pinned.add(path.name)
            elif not re.search("-m venv|orch-environment", previous + line):
                unguarded.append(f"{path.relative_to(ROOT)}: {line}")
    assert not unguarded, "\n".join(unguarded)
    assert {"README.md", "deployment.md", "Dockerfile"} <= pinned


@pytest.mark.slow
@cases(
    ("installed", "afterwards"),
    no_ray=(None, {"orch-1.0", "ray-3.0.0"}),
    a_ray_that_fits=("2.57.0", {"orch-1.0", "ray-2.57.0"}),
    an_older_ray=("2.56.1", {"ray-2.56.1"}),
    a_newer_ray=("2.99.0", {"orch-1.0", "ray-2.99.0"}),
)
def test_the_command_of_the_readme_installs_ray_only_where_there_is_none(tmp_path, installed, afterwards):
    """The wheels are stand-ins with orch's requirement of Ray. Ray's images, too, install Ray from a wheel's file."""
    (command,) = re.findall(r"all\$ (pip install .*)", (ROOT / "README.md").read_text(encoding="utf-8"))
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["dependencies"]
    make_wheel(tmp_path, "orch", "1.0", needs=[one for one in dependencies if one.startswith("ray")])
    wheels = {one: make_wheel(tmp_path / "index", "ray", one) for one in ("2.56.1", "2.57.0", "2.99.0", "3.0.0")}
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "venv"], check=True)
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/pip").symlink_to(Path(find_spec("pip").origin).parent)
    environment = {
        "PATH": os.defpath,
        "PYTHONPATH": str(tmp_path / "tools"),
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": str(tmp_path / "index"),
    }

    def run(line):
        script = f'pip() {{ venv/bin/python -m pip "$@"; }}; {line}'
        shell = ["sh", "-c", script]
        return subprocess.run(shell, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    if installed:
        assert run(f"pip install {wheels[installed]}").returncode == 0
    done = run(command)
    assert {path.stem for path in tmp_path.glob("venv/lib/*/site-packages/*.dist-info")} == afterwards
    assert ("conflicting dependencies" in done.stderr) == bool(done.returncode) == ("orch-1.0" not in afterwards)
