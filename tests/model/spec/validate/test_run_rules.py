"""The checks of the `run` block, and the block in job files and plans."""

import pytest

from orch.model.runs.calls import MAX_CALLS, MAX_ITEMS
from orch.model.spec.diffs.diff import job_diff
from orch.model.spec.files.to_hcl import to_hcl
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.load import load
from tests.support import run_blocks
from tests.support.cases import cases

RELEASE = "0123456789abcdef"


def job(options, **fields):
    task = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "true"}}
    return {"ID": "j", "Type": "batch", "Orch": options, "TaskGroups": [{"Name": "g", "Tasks": [task]}], **fields}


@cases(
    "document, message",
    no_kind=(
        job({"Run": {}}),
        "exactly one of the blocks script, shell, function, array, kept_worker, endpoint; got none",
    ),
    two_kinds=(job(run_blocks.script(Shell={})), "got script and shell"),
    field_of_another_kind=(job({"Run": {"Script": {"Calls": 1}}}), 'no setting "Calls"'),
    script_as_a_service=(job(run_blocks.script(), Type="service"), "kind script needs a batch job"),
    endpoint_as_a_batch_job=(job(run_blocks.endpoint(RELEASE)), "kind endpoint needs a service job"),
    template=(job(run_blocks.script(), ParameterizedJob={}), "cannot be parameterized"),
    periodic=(job(run_blocks.script(), Periodic={"Specs": ["@daily"]}), "a periodic run needs a release"),
    too_many_calls=(job(run_blocks.function(MAX_CALLS + 1)), "calls must be from 0 to 100000"),
    too_many_items=(job(run_blocks.array(MAX_ITEMS + 1)), "items must be from 1 to 4000000"),
    no_items=(job(run_blocks.array(0)), "items must be from 1"),
    negative_round=(job(run_blocks.array(1, Round=-1)), "round must be from 0"),
    output_outside=(job(run_blocks.array(1, Outputs=["../x"])), 'outputs: "../x" is not a relative path'),
    no_idle_time=(job(run_blocks.kept_worker(0)), "keep_warm must be from 1ms to 24h"),
    long_idle_time=(job(run_blocks.kept_worker(24 * 3_600_000 + 1)), "keep_warm must be from 1ms to 24h"),
    wrong_release=(job(run_blocks.endpoint("../x"), Type="service"), "release must be 16 hexadecimal digits"),
    commit_with_an_escape=(job(run_blocks.script(Commit="a\x1b[2J")), "commit must be one word"),
    absolute_directory=(job(run_blocks.script(Directory="/etc")), 'directory: "/etc" is not a relative path'),
)
def test_a_run_is_rejected_for(document, message):
    assert message in prepare(document).error


@pytest.mark.parametrize(
    "document",
    [
        job(run_blocks.script(Commit="ab-dirty", Directory="src")),
        job(run_blocks.shell()),
        job(run_blocks.function(MAX_CALLS)),
        job(run_blocks.array(MAX_ITEMS, Outputs=["out"], Round=1)),
        job(run_blocks.kept_worker(1)),
        job(run_blocks.endpoint(RELEASE), Type="service"),
    ],
)
def test_a_valid_block_survives_a_job_file(document):
    prepared = prepare(document)
    assert prepared.is_accepted, prepared.error
    assert load(to_hcl(prepared.job.to_json())).run.to_json() == document["Orch"]["Run"]


def test_a_plan_shows_a_change_of_the_block():
    old, new = (prepare(job(run_blocks.array(3, Round=number))).job for number in (1, 2))
    (options,) = job_diff(old, new).objects
    assert [(field.old, field.new) for field in options.objects[0].fields] == [("1", "2")]
