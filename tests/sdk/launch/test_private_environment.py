"""What a run does to its packages reaches no other run, and no later item."""

import itertools
import os
import random
import shutil
from pathlib import Path

import pytest

import orch
from orch.drivers.processes.python_overlay import CacheOverlay
from orch.node.fs.mounts import mount_points
from orch.task.packages.package_reset import PackageReset, remove
from orch.task.packages.private_environment import OVERLAY, UPPER, private_environment
from tests.support.marks import needs_isolation, needs_root
from tests.support.packages import launch, make_wheel
from tests.support.projects import cli
from tests.support.sdk_cluster import Running
from tests.support.wait import wait_until

EDIT = """python -c 'import kit; open(kit.__file__, "a").write("V = 7")'"""
CHANGES = {
    "pip install -q -U kit": "2.0",
    "python -m pip uninstall -qy kit": "absent",
    "$ORCH_UV pip install -q kit==2.0": "2.0",
    "$ORCH_UV pip uninstall -q kit": "absent",
    f". $VIRTUAL_ENV/bin/activate; {EDIT}": "7",
}
SHOW = "kit 2>/dev/null || echo absent"
PINNED = {"pip": ["kit==1.0"]}


def offline(wheels):
    return {"UV_OFFLINE": "1", "UV_FIND_LINKS": wheels, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": wheels}


@pytest.fixture(params=["copy", pytest.param("overlay", marks=needs_root)])
def node_variables(request, tmp_path):
    """Gives the variables of one more task on a node."""
    cache = tmp_path / "cache"
    cache.mkdir()
    overlays = []

    def variables():
        if request.param == "copy":
            return {"ORCH_PYTHON_CACHE": str(cache)}
        directory = tmp_path / f"overlay,{len(overlays)}"
        overlays.append(CacheOverlay(directory))
        overlays[-1].mount(cache)
        return {"ORCH_PYTHON_CACHE": str(cache), OVERLAY: f"{directory}/private", UPPER: f"{directory}/upper"}

    yield variables
    for overlay in overlays:
        overlay.remove()


@pytest.fixture
def start(tmp_path, node_variables):
    for version in ("1.0", "2.0"):
        make_wheel(tmp_path / "wheels", "kit", version)
    numbers = itertools.count()

    def start(script, plan=PINNED, **env):
        local = tmp_path / f"task-{next(numbers)}"
        (local / "code").mkdir(parents=True)
        (local / "code/pyproject.toml").write_text('[project]\nname="app"\nversion="1"\ndependencies=["kit==1.0"]')
        variables = {**offline(tmp_path / "wheels"), **node_variables(), **env}
        return launch({**plan, "command": ["sh", "-ec", script]}, local, variables)

    return start


def printed(task):
    output, errors = task.communicate("\n", timeout=120)
    assert task.returncode == 0, errors
    return output.split()


@pytest.mark.slow
@pytest.mark.parametrize("plan", [PINNED, {"project": "."}], ids=["pip", "project"])
def test_a_change_reaches_neither_a_running_nor_a_later_run(start, plan, tmp_path):
    with start("kit; read line; kit", plan) as running:
        assert running.stdout.readline() == "1.0\n", running.stderr.read()
        for change, result in CHANGES.items():
            assert printed(start(f"kit; {change}; {SHOW}", plan)) == ["1.0", result], change
        assert printed(running) == ["1.0"]
    assert printed(start("kit", plan)) == ["1.0"]
    assert len(list(tmp_path.glob("cache/*/.complete"))) == 1
    assert len(list(tmp_path.glob("cache/*.copies/*/.complete"))) <= 2


@pytest.mark.slow
def test_an_edit_does_not_reach_the_caches_of_uv(start):
    assert printed(start(f"{EDIT}; kit", UV_LINK_MODE="symlink")) == ["7"]
    for _ in range(2):
        assert printed(start(f"kit; {EDIT}; $ORCH_UV pip install -q kit==2.0; kit; {EDIT}")) == ["1.0", "2.0"]
    assert printed(start("kit", {"pip": ["kit<2"]})) == ["1.0"]


def contents(root):
    found = {}
    for directory, directories, files in os.walk(root):
        for path in (Path(directory, name) for name in directories + files):
            content = path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
            found[path] = (path.lstat().st_mode, content)
    return found


def damage(path, outside, rng):
    kind = rng.choice(["write", "mode", "move", "remove", "directory", "link"])
    if kind == "write" and not path.is_symlink():
        (path / "new" if path.is_dir() else path).write_text("other")
    elif kind == "mode" and not path.is_symlink():
        path.chmod(0o710)
    elif kind == "move":
        shutil.move(path, f"{path}-{rng.random()}")
    else:
        remove(str(path))
        if kind == "directory":
            (path / "a/b").mkdir(parents=True)
        elif kind == "link":
            path.symlink_to(outside)


def test_a_reset_undoes_any_change_and_keeps_the_projects_own_packages(tmp_path, node_variables, monkeypatch):
    original = tmp_path / "cache/key"
    outside = tmp_path / "outside"
    for root, name in itertools.product((original, outside), (".complete", "bin/tool", "lib/a/b/c", "lib/d", "a/b")):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"#!{root}/bin/python")
    (original / "lib64").symlink_to(outside)
    for name, value in node_variables().items():
        monkeypatch.setenv(name, value)
    private = private_environment(original, tmp_path / "local")
    assert (private.path / "bin/tool").read_text() == f"#!{private.path}/bin/python"
    (private.path / "lib/a/own.pth").write_text("own")
    private.allow_reset(tmp_path / "local")
    reset = PackageReset(str(tmp_path / "local"))
    expected = [contents(root) for root in (private.path, original, outside)]
    rng = random.Random(1)
    for _ in range(200):
        assert not reset.restore()
        for _ in range(rng.randint(1, 4)):
            damage(rng.choice(sorted(contents(private.path))), outside, rng)
        assert reset.restore()
        assert [contents(root) for root in (private.path, original, outside)] == expected


async def restart_agent(cluster, options):
    [(name, node)] = cluster.nodes.items()
    await node.close()
    cluster.start_node(name, options=options)


@pytest.mark.slow
@needs_isolation
@pytest.mark.parametrize("isolate", ["1", "0"])
def test_a_node_gives_each_run_an_overlay_and_removes_it(tmp_path, tmp_path_factory, isolate):
    make_wheel(tmp_path / "wheels", "kit", "1.0")
    running = Running(tmp_path_factory.mktemp("node"), {"python.isolate": isolate}, nodes=1)
    settings = {"cluster": running.cluster, "working_dir": tmp_path, "memory": 300, "env": offline("wheels"), **PINNED}
    try:
        for _ in range(2):
            job = orch.run_command("sh", "-ec", f"kit; {EDIT}; kit; stat -fc %T $VIRTUAL_ENV", **settings)
            assert list(job.wait("complete", 120).logs()) == ["1.0", "7", "overlayfs"]
        assert not list(job.logs(stderr=True))
        flags = ["-array=0-1%1", "-pip=kit==1.0", *(f"-env={name}={value}" for name, value in settings["env"].items())]
        items = cli(running, tmp_path, "run", *flags, "--", "sh", "-ec", f"kit; {EDIT}; kit", stdin="")
        assert items.stdout.split() == ["1.0", "7"] * 2, items.stderr
        job = orch.run_command("sh", "-ec", f"{EDIT}; kit; sleep 600", **settings)
        wait_until(lambda: job.status() == "running" and list(job.logs()) == ["7"])
        [overlay] = running.directory.glob(f"*/*/{job._allocations()[0]['ID']}/.python-*")
        running.do(restart_agent(running.local, running._options))
        job.stop()
        wait_until(lambda: not overlay.exists())
    finally:
        running.close()
    assert not [point for point in mount_points(running.directory) if ".python-" in point]
    assert not list(running.directory.rglob(".python-*"))
