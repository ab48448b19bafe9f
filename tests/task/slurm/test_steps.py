"""The tasks that a call of `srun` gives, in a job with two tasks and four GPUs on each of three nodes."""

import pytest

from orch.task.slurm.options import Unsupported
from orch.task.slurm.steps import Step, plan_step, read_call, task_variables, with_variables
from orch.task.slurm.tasks import gpu_masks
from tests.support.cases import cases

PLAN = {"tasks": [2, 2, 2], "gpus": 4, "gpus_per_task": 0}


def step(line):
    options, command = read_call(f"{line} train -n 9".split(), [])
    assert command == ["train", "-n", "9"]
    return plan_step(options, PLAN, ["a", "b", "c"])


@cases(
    "line, expected",
    the_whole_job=("-ul --cpu-bind=cores -K1 --mpi=none", Step([0, 1, 2], [2, 2, 2], [4, 4, 4], 0)),
    once_on_each_node=("--ntasks-per-node 1", Step([0, 1, 2], [1, 1, 1], [4, 4, 4], 0)),
    one_task_anywhere=("-n1 --gres=gpu:1", Step([0, 1, 2], [1], [1], 0)),
    a_named_node=("--nodes=1 --ntasks=1 -w b", Step([1], [1], [4], 0)),
    the_other_nodes=("-x a", Step([1, 2], [2, 2], [4, 4], 0)),
    a_relative_node=("-N1 -r 2", Step([2], [2], [4], 0)),
    uneven=("-N2 -n3 --gpus-per-task=2", Step([0, 1, 2], [2, 1], [4, 2], 2)),
)
def test_a_step(line, expected):
    assert step(line) == expected


@pytest.mark.parametrize(
    "line", ["-N4", "-w d", "-x a,b,c", "--gpus-per-task=3", "-n x", "--pty", "-m cyclic", "--what"]
)
def test_a_step_that_cannot_be_honoured_is_rejected(line):
    with pytest.raises(Unsupported):
        step(line)


def test_a_count_that_the_script_has_exported_is_a_default():
    plan = {"variables": {"SLURM_NTASKS": "6"}}
    assert with_variables({}, plan, {"SLURM_NTASKS": "6"}) == {}
    assert with_variables({}, plan, {"SLURM_NTASKS": "3"}) == {"ntasks": "3"}
    assert with_variables({"ntasks": "1"}, plan, {"SLURM_NTASKS": "3"}) == {"ntasks": "1"}


def test_ranks_count_node_by_node():
    tasks = [task for node in task_variables([2, 1], ["a", "b"], 0) for task in node]
    names = ("PROCID", "LOCALID", "NODEID", "NTASKS")
    assert ["".join(task[f"SLURM_{name}"] for name in names) for task in tasks] == ["0003", "1103", "2013"]
    assert tasks[0]["SLURM_TASKS_PER_NODE"] == "2,1"
    assert "SLURM_NTASKS_PER_NODE" not in tasks[0]


def test_a_task_gets_its_gpus_from_those_of_the_run():
    assert gpu_masks({"CUDA_VISIBLE_DEVICES": "GPU-x,GPU-y"}, [1], 2)["CUDA_VISIBLE_DEVICES"] == "GPU-y"
    assert gpu_masks({}, [1], 2)["CUDA_VISIBLE_DEVICES"] == "1"
    assert gpu_masks({}, None, 2) == {}
