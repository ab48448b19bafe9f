"""The values of a run's flags, and the explanations of a run that has failed."""

import pytest

from orch.cli.runs.run_hints import hint_for
from orch.model.errors import BadRequest
from orch.sdk.launch.pins.packages import packages_of
from orch.sdk.launch.settings.run_checks import timeout_seconds
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.settings.run_root import rooted
from orch.task.processes.commands import find_program
from tests.support.projects import write


def test_durations_take_days_in_python():
    assert [timeout_seconds(text) / 3600 for text in ("2d", "1d12h", "0.5d", "3h")] == [48, 36, 12, 3]
    assert RunOptions({"time_limit": "2d"}).settings["time_limit"] == "48h"


@pytest.mark.parametrize(
    ("stderr", "settings", "advice"),
    [
        ("No module named 'humanize.x'", {}, "`-requirements ../requirements.txt`"),
        ("No module named 'humanize'", {"pip": ["-r own.txt"]}, None),
        ("No module named 'shared'", {}, "`-root ..`"),
        ("No such file or directory: '../shared.py'", {}, "`-root ..`"),
        ("No such file or directory: '../absent'", {}, None),
        ("No such file or directory: '../shared.py'", {"root": ".."}, None),
        ("read '../shared.py'", {}, None),
        ("No module named 'humanize'", {"pip": ["numpy", "own.txt"]}, None),
        ("No module named 'humanize'", {"requirements": ["own"]}, None),
        ("No module named 'humanize'", {"project": ".."}, None),
    ],
)
def test_a_hint_names_the_flag_that_helps(tmp_path, stderr, settings, advice):
    for name in (".git", "requirements.txt", "shared.py"):
        (tmp_path / name).touch()
    (tmp_path / "sub").mkdir()
    hint = hint_for(stderr, settings, tmp_path / "sub")
    assert advice in hint if advice else not hint


@pytest.mark.parametrize(
    ("module", "settings", "advice"),
    [
        ("own", {}, "put `-root ..` before"),
        ("own", {"root": ".."}, "put `-pip ..` before"),
        ("own", {"root": "..", "requirements": ["requirements.txt"]}, "put `-pip ..` before"),
        ("own", {"root": "..", "pip": [".."]}, "`-requirements ../requirements.txt`"),
        ("own", {"root": "..", "pip": ["numpy"]}, "put `-pip ..` before"),
        ("own", {"root": "."}, "`-requirements ../requirements.txt`"),
        ("other", {"root": ".."}, "`-requirements ../requirements.txt`"),
    ],
)
def test_the_projects_own_package_is_to_be_installed(tmp_path, module, settings, advice):
    for name in (".git", "requirements.txt", "setup.py", "own.py"):
        (tmp_path / name).touch()
    (tmp_path / "sub").mkdir()
    assert advice in hint_for(f"No module named '{module}'", settings, tmp_path / "sub")


@pytest.mark.parametrize(("name", "advice"), [("./absent", "-include"), ("absent-here", "-pip")])
def test_a_missing_program_is_a_file_or_a_package(capsys, name, advice):
    with pytest.raises(SystemExit, match="127"):
        find_program(name)
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize("given", [{}, {"root": ".."}])
@pytest.mark.parametrize("package", ["../..", "-e ../../lib"])
def test_a_package_above_the_upload_names_the_root_that_contains_the_package(tmp_path, package, given):
    def packages(**more):
        run = rooted({"pip": [package], "working_dir": tmp_path / "a/b", **more})
        return packages_of(run.settings["working_dir"], run.settings, None, {}, run.directory)

    for name in ("a/b", "lib"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("setup.py", "lib/setup.py"):
        (tmp_path / name).touch()
    with pytest.raises(BadRequest, match=r"put `-root \.\./\.\.` before the program"):
        packages(**given)
    assert packages(root="../..").pip


def test_paths_start_at_the_top_of_the_upload(tmp_path):
    given = {"outputs": ["out/"], "pip": ["-e ..", "numpy", "r.txt"], "inputs": ["corpus@2:data"], "root": ".."}
    settings, directory, is_whole = rooted({**given, "working_dir": tmp_path / "sub"})
    assert (settings["working_dir"], directory, is_whole) == (tmp_path, "sub", True)
    assert (settings["outputs"], settings["inputs"]) == (["sub/out"], ["corpus@2:sub/data"])
    assert settings["pip"] == ["-e ./.", "numpy", "./sub/r.txt"]
    assert rooted({"working_dir": tmp_path / "sub", "include": ["../sub/x", "y"]}).directory == ""


@pytest.mark.parametrize(
    ("files", "module", "settings", "advice"),
    [
        pytest.param(["own/a.py"], "own.a", {}, "`-pip PACKAGE`", id="no repository"),
        pytest.param([".git", "own/a.py"], "own.a", {}, "`-root ..`", id="a package above"),
        pytest.param([".git", "own/a.py"], "own", {"root": ".."}, "`-pip PACKAGE`", id="nothing to install"),
        pytest.param([".git", "pyproject.toml"], "other", {}, "`-project ..`", id="a project's packages"),
        pytest.param([".git", "pyproject.toml", "src/own/a.py"], "own", {"root": ".."}, "`-pip ..`", id="src layout"),
        pytest.param([".git", "setup.py", "own.py"], "own", {"root": "..", "project": ".."}, "", id="installed"),
    ],
)
def test_a_hint_follows_the_projects_layout(tmp_path, files, module, settings, advice):
    write(tmp_path, dict.fromkeys([*files, "sub/train.py"], ""))
    hint = hint_for(f"No module named '{module}'", settings, tmp_path / "sub")
    assert advice in hint if advice else not hint
