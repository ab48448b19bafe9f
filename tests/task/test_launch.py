"""What the start of a run prepares for its plan."""

import json
import os
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from orch.task import entry, environment, launch, repository
from orch.task.packages.package_reset import RECORD
from orch.task.processes import local_workers
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import entries

ARRAY = {"array": {}}


@cases(
    "plan, has_packages, is_reset",
    script=({"script": ["a.py"], "pip": [], "pins": {}}, False, False),
    pip=({"pip": ["a"]}, True, False),
    requirements=({"requirements": ["a.txt"]}, True, False),
    project=({"project": "."}, True, False),
    inline_metadata=({"pins": {"inline": {"path": "a.py"}}}, True, False),
    poetry=({"pins": {"poetry": {}}}, True, False),
    array=(ARRAY, False, True),
    single_call=({"calls": 1}, False, False),
    map=({"calls": 2}, False, True),
    map_with_reuse=({"calls": 2, "reuse": True}, False, False),
)
def test_packages_and_reset_of_a_plan_with(plan, has_packages, is_reset):
    assert (environment.has_packages(plan), environment.resets_between_items(plan)) == (has_packages, is_reset)


def test_a_restarted_task_keeps_its_home(local):
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")
    for _ in range(2):
        environment.make_home(str(local), is_private=True)
    assert (local / "home/.triton").resolve() == local / "cache/models/triton"


class Started(Exception):
    """Has the command that would replace the task's process."""


@pytest.fixture
def command_of(local, monkeypatch):
    def replace_process(*arguments, **_):
        raise Started(arguments[1])

    def command_of(plan, start=launch.start):
        with pytest.raises(Started) as caught:
            start(plan, str(local))
        return caught.value.args[0]

    monkeypatch.setattr("orch.task.processes.init.leave_process_one", lambda: None)
    for name in (
        "items.item_worker.ItemWorker",
        "processes.member.run_member",
        "processes.private_ray.run_with_ray",
        "calls.start.run_calls",
    ):
        monkeypatch.setattr(f"orch.task.{name}", replace_process)
    monkeypatch.setattr(os, "execv", replace_process)
    return command_of


@cases(
    "plan, is_moved",
    script=({"script": ["a.py"]}, False),
    single_call=({"calls": 1}, False),
    map=({"calls": 2}, True),
    array=({"script": ["a.py"], **ARRAY}, True),
)
def test_the_repository_is_in_the_reset_directory_only_for_items(local, command_of, plan, is_moved):
    write(local, {f"{repository.DIRECTORY}/HEAD": ""})
    for _ in range(2):  # a restart finds the repository in place
        command_of(plan, launch.start_upload)
        assert (local / "code/.git/HEAD").exists() and (local / "code/.git").is_symlink() != is_moved


def test_a_run_without_a_repository_has_no_link(local, command_of):
    command_of({"script": ["a.py"]}, launch.start_upload)
    assert entries() == []


def test_a_script_is_named_from_the_users_directory(local, command_of):
    write(local, {"code/sub/other": ""})
    command = command_of({"directory": "sub", "script": ["--", "tools/a.py", "-v"]})
    assert (str(Path.cwd()), command) == (f"{local}/code/sub", [sys.executable, "--", "../tools/a.py", "-v"])


def test_a_command_is_found_in_the_users_directory_and_gets_its_shell(local, command_of):
    write(local, {"code/sub/run.sh": "true"})
    shell, *words = command_of({"directory": "sub", "command": ["./run.sh", "-v"]})
    assert (shell.endswith("sh"), words) == (True, ["./run.sh", "-v"])


TORCHRUN = {"command": ["env", "torchrun", "--nproc-per-node=4", "a.py"]}


@cases(
    "plan, threads",
    script=({"script": ["a.py"]}, "8"),
    launcher=(TORCHRUN, "2"),
    launcher_of_a_gang=({**TORCHRUN, "nodes": 2}, "4"),
    launcher_with_ray=({**TORCHRUN, "ray": True}, "8"),
    slurm_task_with_a_worker_for_each_gpu=({"command": ["true"], "slurm": {"tasks": [1], "gpus": 4, "edits": []}}, "2"),
    slurm_task_of_many=({"command": ["true"], "slurm": {"tasks": [8], "gpus": 2, "edits": []}}, "1"),
)
def test_threads_of_a(command_of, plan, threads):
    os.environ |= {"NOMAD_CPU_CORES": "0-7", "ORCH_GANG_GPUS": "2"}
    command_of(plan)
    assert os.environ["OMP_NUM_THREADS"] == threads


@cases(
    "command, variables, workers",
    variable_of_torchrun=("torchrun a.py", {"PET_NPROC_PER_NODE": "3"}, 3),
    variable_of_another_launcher=("mpirun a", {"PET_NPROC_PER_NODE": "3"}, 1),
    flag_beside_the_variable=("torchrun --nproc-per-node 2 a.py", {"PET_NPROC_PER_NODE": "3"}, 2),
    old_launcher_of_torch=("python -m torch.distributed.launch --nproc_per_node 3 a.py", {}, 3),
    count_of_accelerate=("accelerate launch --num_processes 3 a.py", {}, 3),
    count_of_vllm=("vllm serve model --tensor-parallel-size 3", {}, 3),
    count_of_mpirun=("mpirun -np 3 a", {}, 3),
    count_of_mpiexec=("mpiexec -np 3 a", {}, 3),
    all_gpus_of_intel=("deepspeed a.py", {"ZE_AFFINITY_MASK": "0,1"}, 2),
    extra_and_group=("uv run --extra deepspeed --group vllm mpirun -n 3 a", {}, 3),
    mamba=("mamba run -n ml mpirun -n 3 a", {}, 3),
    micromamba=("/opt/micromamba run -n ml mpirun -n 3 a", {}, 3),
    pixi=("pixi run -e ml mpirun -n 3 a", {}, 3),
    variables_before_the_launcher=("env A=1 B=2 mpirun -n 3 a", {}, 3),
    argument_of_a_shell_script=("./run.sh mpirun -n 3", {}, 1),
    underscores=("deepspeed --num_gpus=3 a.py", {}, 3),
    count_of_zero=("mpirun -n 0 a", {}, 1),
    auto_with_gpus=("torchrun --nproc-per-node auto a.py", {"ROCR_VISIBLE_DEVICES": "0,1"}, 2),
    auto_with_a_hidden_gpu=("torchrun --nproc-per-node auto a.py", {"NVIDIA_VISIBLE_DEVICES": "void"}, 64),
    one_gpu=("torchrun a.py", {"NVIDIA_VISIBLE_DEVICES": "0"}, 1),
    no_gpu=("accelerate launch a.py", {}, 1),
    short_wrapper=("nice -1 mpirun -n 3 a", {}, 3),
    argument_of_another_program=("echo a b mpirun -n 3", {}, 1),
    option_before_the_launcher=("conda run -n ml mpirun -n 3 a", {}, 3),
)
def test_workers_with(local, monkeypatch, capsys, command, variables, workers):
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    os.environ |= variables
    assert (local_workers.count_workers(command.split()), capsys.readouterr().err) == (workers, "")


def test_the_node_is_told_of_a_preparation_until_its_end(local, command_of, monkeypatch):
    marker = local / launch.PREPARING

    def prepare(*_):
        sys.exit(f"marked: {marker.exists()}")

    monkeypatch.setattr("orch.task.packages.installation.prepare", prepare)
    monkeypatch.setattr("orch.task.packages.interpreters.choose", lambda *_: "/other/python")
    for plan in ({"pip": ["kit"]}, {"pins": {"python": {}}}):
        with pytest.raises(SystemExit, match="marked: True"):
            command_of({"script": ["a.py"], **plan})
        assert not marker.exists()


@cases(
    "start, has_cache",
    run_in_an_image=(launch.start_upload, False),
    task_that_is_no_run=(launch.start, True),
)
def test_no_environment_is_made_for_a(local, command_of, monkeypatch, start, has_cache):
    monkeypatch.setattr("orch.task.packages.empty_environment.enter", None)
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache") * has_cache
    assert command_of({"script": ["a.py"]}, start) == [sys.executable, "a.py"]


def test_an_environment_that_cannot_be_made_ends_the_run_with_the_reason(local, command_of):
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")
    (local / ".orch/packages").touch()
    with pytest.raises(SystemExit, match=r"could not prepare the run's environment: .*Not a directory"):
        command_of({"script": ["a.py"]}, launch.start_upload)


def test_a_task_without_an_upload_gets_the_directory_for_orchs_files(local, command_of):
    (local / ".orch").rmdir()
    command_of({"script": ["a.py"]})
    assert (local / ".orch").is_dir()


def start_on_a_node(local, plan):
    """The output of a run on a node whose Python lacks orch."""
    venv.create(local.parent / "node", symlinks=True)
    (local / entry.PLAN).write_text(json.dumps(plan))
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")
    return subprocess.check_output([local.parent / "node/bin/python", entry.__file__, "run"], text=True)


def test_a_script_runs_in_its_own_environment_and_can_declare_a_save(local):
    write(local, {"lib/saving/orch.py": "V = 'copy'"})
    script = "import orch, os, sys; print(orch.V, sys.prefix, os.environ['UV_LINK_MODE'])"
    printed = start_on_a_node(local, {"script": ["-c", script], "saving": "lib/saving"})
    assert printed.split() == ["copy", f"{local}/.orch/packages/own", "copy"]
    assert not (local / RECORD).exists()


@cases("plan, has_items", array=(ARRAY, True), map_with_reuse=({"calls": 2, "reuse": True}, False))
def test_the_empty_environment_can_be_reset_for_a(local, command_of, monkeypatch, plan, has_items):
    entered = []
    monkeypatch.setattr("orch.task.packages.empty_environment.enter", lambda _, has_items: entered.append(has_items))
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")
    command_of({"script": ["a.py"], **plan}, launch.start_upload)
    assert entered == [has_items]


def test_the_module_for_saves_comes_after_the_runs_own_path(local, command_of):
    os.environ["PYTHONPATH"] = "own"
    command_of({"script": ["a.py"], "saving": "lib/saving"})
    assert os.environ["PYTHONPATH"] == f"own:{local}/lib/saving"


def test_a_run_keeps_its_own_place_for_compiled_kernels(local):
    os.environ |= {"ORCH_PYTHON_CACHE": str(local / "cache"), "TORCHINDUCTOR_CACHE_DIR": "own"}
    environment.make_home(str(local), is_private=True)
    assert os.environ["TORCHINDUCTOR_CACHE_DIR"] == "own"
