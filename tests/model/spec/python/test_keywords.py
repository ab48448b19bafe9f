"""How the keywords of a job and a task combine with the blocks that they stand for."""

from types import SimpleNamespace

import pytest

import orch


def job_of(task=None, **keywords):
    return orch.Job("j", orch.Task("t", orch.docker("image"), **(task or {})), type="batch", **keywords)


@pytest.mark.parametrize("name", ["requeue_at_time_limit", "restore_own_files", "yield_to_endpoints"])
def test_each_switch_sets_only_its_own_field(name):
    options = job_of(**{name: True}).to_json()["Job"]["Orch"]
    assert [field for field, value in options.items() if value] == [name.title().replace("_", "")]


def test_keywords_and_blocks_are_merged_and_a_block_wins():
    task = {"gpus": 1, "orch": {"checkpoint": "local/c"}, "cpu": 5, "memory": 6, "resources": {"memory": 7}}
    blocks = {"orch": {"max_parallel": 3}, "periodic": {"prohibit_overlap": True}}
    job = job_of(task, stall_timeout="1m", max_parallel=2, cron="@daily", **blocks).to_json()["Job"]
    assert (job["Orch"]["StallTimeout"], job["Orch"]["MaxParallel"]) == ("1m", 3)
    assert (job["Periodic"]["Specs"], job["Periodic"]["ProhibitOverlap"]) == (["@daily"], True)
    (task,) = job["TaskGroups"][0]["Tasks"]
    assert (task["Orch"]["GPUs"], task["Orch"]["Checkpoint"]) == (1, "local/c")
    assert (task["Resources"]["CPU"], task["Resources"]["MemoryMB"]) == (5, 7)


@pytest.mark.parametrize("wrap", [lambda call: call, lambda call: ["other", call]])
def test_not_even_the_first_call_of_a_kept_worker_is_a_dependency(wrap):
    with pytest.raises(TypeError, match="call 0 with keep_warm shares job 'worker'"):
        job_of(after=wrap(SimpleNamespace(id="worker", position=0)))
