"""A job that a user writes as JSON has no key that orch would drop."""

import json
import random

import pytest

from orch.model.errors import JobFileError
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.load import load
from orch.model.spec.schema import SCHEMA
from orch.model.spec.unknown_keys import MOST_KEYS, unknown_keys
from tests.support.cases import cases


def job(task=None, group=None, **fields):
    tasks = [{"Name": "t", "Driver": "exec", "Config": {"command": "true"}, **(task or {})}]
    return {"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": tasks, **(group or {})}], **fields}


@cases(
    "document, path, hint",
    typo=(job(group={"Cuont": 3}), "TaskGroups[0].Cuont", 'Did you mean "Count"?'),
    typo_with_zero=(job(group={"Cuont": 0}), "TaskGroups[0].Cuont", 'Did you mean "Count"?'),
    name_of_hcl=(job({"resources": {"memory": 9}}), "TaskGroups[0].Tasks[0].Resources.memory", '"MemoryMB"'),
    in_a_map=(job(group={"Volumes": {"v": {"Quux": 1}}}), "TaskGroups[0].Volumes[v].Quux", "Remove the key."),
    in_a_request=({"Job": job(VaultToken="hidden")}, "VaultToken", ""),
    beside_the_job=({"Job": job(), "PreserveCounts": True}, "", "flags of `orch job run`"),
)
def test_a_file_is_rejected_for_a_key(document, path, hint):
    with pytest.raises(JobFileError) as raised:
        load(json.dumps(document), "web.json")
    (problem,) = raised.value.problems
    assert (problem.file, problem.path) == ("web.json", path)
    assert hint in problem.hint and "hidden" not in str(problem)


@cases(
    "document",
    unset_fields_of_other_releases={"Job": job(Quux="", Later=None, VaultToken="", ConsulToken=""), "Region": ""},
    a_schema_for_editors={"$schema": "./orch.schema.json", "Job": job()},
    a_schema_in_a_bare_job={"$schema": "./orch.schema.json", **job()},
    another_case=job(group={"count": 3}),
    free_maps=job({"Env": {"Cuont": "3"}}, Meta={"Quux": "1"}),
)
def test_a_file_may_have(document):
    assert load(json.dumps(document), "web.json").id == "web"


def test_a_stored_job_is_a_valid_file():
    stored = prepare(job(group={"Services": [{"Name": "web", "Provider": "nomad"}]})).job
    assert unknown_keys(stored.changed(owner="a/b", rollout_time=1, rejected_groups=("g",)).to_json()) == ()


def test_the_api_accepts_the_keys_of_other_releases():
    assert prepare(job(group={"Later": 3})).faults == ()


def test_any_shape_gives_a_bounded_list():
    rng = random.Random(1)
    names = ["Job", "TaskGroups", "Tasks", "Volumes", "Quux", 7, *SCHEMA["TaskGroup"].by_json]

    def shape(depth):
        inner = [shape(depth - 1) for _ in range(3 if depth else 0)]
        return rng.choice([None, 1, "text", inner, *[{rng.choice(names): item for item in inner}] * 3])

    for _ in range(50):
        assert len(unknown_keys({rng.choice(names[:2]): shape(3)})) <= MOST_KEYS
    assert len(unknown_keys({f"key{number}": 1 for number in range(10_000)})) == MOST_KEYS
