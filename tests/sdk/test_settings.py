"""A run's declared settings: in a type checker, at run time, as flags and in the reference."""

import subprocess
import sys
from pathlib import Path

import pytest

import orch
from orch.cli.runs.run_flags import flags_of
from orch.cli.runs.shell_limit import TIME_LIMIT
from orch.model.spec.python.run_settings import ArraySettings, FunctionSettings, RunSettings, TaskSettings, described
from orch.sdk.launch.settings import arrays
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.settings.serve_options import ServeOptions
from scripts.docs import python_reference
from tests.support.projects import cli


@pytest.mark.slow
def test_a_type_checker_knows_results_and_settings(tmp_path):
    program = tmp_path / "program.py"
    program.write_text(Path(__file__).with_name("typed_program.py").read_text())
    command = [sys.executable, "-m", "mypy", "--strict", program]
    checked = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_a_run_takes_every_argument_of_a_task():
    assert orch.Task.__init__.__kwdefaults__.keys() <= TaskSettings.__annotations__.keys()


def test_each_field_of_an_orch_block_is_a_keyword_of_its_builder():
    task = orch.Task("t", orch.raw_exec("true"), gpus=1, gpu_model="H100", orch={"ray_driver": True})
    job = orch.Job("j", orch.Group("g", task, list_passing_only=True), notify="team", endpoint={"port": 80})
    built = job.to_json()["Job"]
    assert built["Orch"] == {"Notify": ["team"], "Endpoint": {"Port": 80}}
    assert built["TaskGroups"][0]["Orch"] == {"ListPassingOnly": True}
    assert built["TaskGroups"][0]["Tasks"][0]["Orch"] == {"GPUs": 1, "GPUModel": "H100", "RayDriver": True}
    assert "Orch" not in orch.Task("t", orch.raw_exec("true"), gpus=0)
    with pytest.raises(TypeError, match='Did you mean "stall_timeout"'):
        orch.Job("j", stall_timout="1m")


REJECTED_BY = {
    "outputs": "endpoint",
    "scratch": "endpoint",
    "publish": "shell endpoint",
    "checkpoint": "endpoint",
    "resume": "endpoint array",
    "generation": "endpoint",
    "retries": "shell",
    "time_limit": "endpoint",
    "nodes": "endpoint array",
    "ray": "endpoint array",
    "ports": "endpoint array",
    "regions": "endpoint",
    "gang_within": "endpoint array",
    "restore_own_files": "shell endpoint array",
    "stall_timeout": "shell endpoint",
    "min_run_duration": "endpoint",
    "fail_on_exit_codes": "shell endpoint",
    "requeue_on_exit_codes": "shell endpoint array",
    "requeue_at_time_limit": "shell endpoint array",
    "yield_to_endpoints": "shell endpoint",
}
NOT_WITH_KEEP_WARM = {"outputs", "publish", "checkpoint", "resume", "generation", "nodes", "ray", "regions"}
NOT_WITH_KEEP_WARM |= {"gang_within", "restore_own_files", "stall_timeout"}


@pytest.mark.parametrize("name", described(RunSettings))
def test_a_setting_is_taken_by_its_kinds_of_run(name):
    about = described(RunSettings)[name]
    kinds = REJECTED_BY.get(name, "").split() + ["kept worker"] * (name in NOT_WITH_KEEP_WARM)
    assert list(about.not_for) == kinds
    assert bool(about.array_advice) == ("array" in kinds)
    for kind in ("script", "shell", "endpoint"):
        assert (name in flags_of(RunSettings, kind)) == (bool(about.flag) and kind not in kinds)
    if "endpoint" in kinds:
        with pytest.raises(TypeError, match=f'an endpoint has no setting "{name}"'):
            ServeOptions({"name": "chat", name: None})
    if "kept worker" in kinds:
        with pytest.raises(TypeError, match=f"{name} cannot be combined with keep_warm"):
            orch.function(abs, keep_warm="1s", **{name: 1})
    if "array" in kinds:
        value = {"nodes": 2, "ports": [80], "resume": "earlier"}.get(name, True)
        with pytest.raises(TypeError) as caught:
            arrays.prepare({"array": "0-1", name: value})
        assert str(caught.value) == f"{name} cannot be combined with an array: {about.array_advice}"


@pytest.mark.parametrize(
    ("kind", "name", "text"),
    [
        ("script", "time_limit", "Stop the script or worker"),
        ("shell", "time_limit", f"End the shell after this duration. Default: {TIME_LIMIT},"),
        ("endpoint", "retries", "restart a replica's program"),
        ("endpoint", "pip", "before the run starts. Repeatable."),
    ],
)
def test_a_flag_has_the_help_for_its_kind_of_run(kind, name, text):
    flag, _ = flags_of(RunSettings, kind)[name]
    assert text in flag.help


def test_the_reference_has_each_setting_once_and_the_methods_of_a_function():
    page = python_reference.render()
    counts = {name: page.count(f"\n| `{name}` |") for name in described(FunctionSettings) | described(ArraySettings)}
    repeated = {name: count for name, count in counts.items() if count != 1}
    assert repeated == {"reuse": 2, "timeout": 2}  # of a call, and of an item
    assert "Function.map(*iterables: Iterable[Any], max_parallel: int = 100) -> JobHandle[R]" in page


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"retires": 1}, 'no setting "retires". Did you mean "retries"'),
        ({"globals": "caller"}, 'no setting "globals"'),
        ({"reuse": True}, "reuse applies only to an array"),
        ({"kill_signal": "term"}, "'term' is not the name of a signal: write SIGTERM"),
        ({"kill_signal": "15"}, "use a name such as SIGTERM"),
    ],
)
def test_a_wrong_setting_of_a_script_gets_advice(settings, error):
    with pytest.raises(TypeError, match=error):
        orch.run_script("train.py", **settings)


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
@pytest.mark.parametrize(
    ("flag", "code", "message"),
    [
        ("-kill-signal=SIGNOPE", 125, "Error: the kill signal 'SIGNOPE' is not the name of a signal"),
        ("-kill-timeout=2h", 125, "kills a task after 1h0m0s: shorten the timeout"),
        ("-resume=nope", 125, "Error: cannot resume from job 'nope': No job"),
        ("-resume=", 125, "Error: resume is an earlier run"),
        ("-exclude=*.py", 0, "excluded, but uploaded because the run needs it: main.py"),
        ("-include=data", 125, "Error: the included path data is a broken link to gone"),
        ("-include=d*", 0, "Not uploaded (broken links): data"),
    ],
)
def test_run_explains_a_flag_that_cannot_take_effect(running, tmp_path, flag, code, message):
    (tmp_path / "main.py").touch()
    (tmp_path / "data").symlink_to("gone")
    done = cli(running, tmp_path, "run", "-detach", flag, "main.py")
    assert done.returncode == code and message in done.stderr, done.stderr


def test_disk_is_the_request_of_the_group():
    group = RunOptions({"disk": "2GiB"})._job("train", 1, {}).to_json()["Job"]["TaskGroups"][0]
    assert group["EphemeralDisk"]["SizeMB"] == 2048
    with pytest.raises(TypeError, match=r"disk: .* is not a size"):
        RunOptions({"disk": "much"})
