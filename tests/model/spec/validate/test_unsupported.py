"""A field that changes behaviour is translated or rejected, and a stored job with such a field still reverts."""

import pytest

from orch.core.operations.versions import check_version
from orch.model.errors import JobFileError
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.files.parse_file import parse_file
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.server import to_job
from orch.model.spec.intake.settings import ANY_CLUSTER
from orch.model.spec.load import load


def source(group="", task=""):
    return f'job "j" {{\ngroup "g" {{\n{group}\ntask "t" {{\ndriver = "exec"\n{task}\n}}\n}}\n}}'


def parsed(group="", task=""):
    return parse_file(source(group, task).encode()).job


def sidecar(settings):
    connect = f"connect {{\nsidecar_service {{}}\nsidecar_task {{\n{settings}\n}}\n}}"
    return f'network {{ mode = "bridge" }}\nservice {{\nname = "a"\nport = "80"\n{connect}\n}}'


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (('max_client_disconnect = "1h"',), ('disconnect { lost_after = "1h" }',)),
        (('stop_after_client_disconnect = "1m"',), ('disconnect { stop_on_client_after = "1m" }',)),
        (("prevent_reschedule_on_lost = true",), ("disconnect { replace = false }",)),
        (("prevent_reschedule_on_lost = false",), ()),
        (
            ('prevent_reschedule_on_lost = true\ndisconnect { lost_after = "1h" }',),
            ('disconnect {\nlost_after = "1h"\nreplace = false\n}',),
        ),
        (("", "logs { enabled = false }"), ("", "logs { disabled = true }")),
        (("", "logs { enabled = true }"), ()),
        ((sidecar("logs { enabled = false }"),), (sidecar("logs { disabled = true }"),)),
    ],
)
def test_an_old_field_gives_the_job_of_its_successor(old, new):
    prepared = prepare(parsed(*old), ANY_CLUSTER)
    assert prepared.is_accepted
    assert prepared.job == prepare(parsed(*new), ANY_CLUSTER).job
    assert load(source(*old)) == load(source(*new))


@pytest.mark.parametrize(
    ("group", "task", "message"),
    [
        ("prevent_reschedule_on_lost = true\ndisconnect { replace = true }", "", "contradicts"),
        ('max_client_disconnect = "1h"\ndisconnect { lost_after = "2h" }', "", "contradicts"),
        ("", "logs {\nenabled = true\ndisabled = true\n}", "contradicts"),
        ('consul { namespace = "team" }', "", "does not support namespace"),
        ("", 'vault { policies = ["reader"] }', "does not support policies"),
        (sidecar('volume_mount { volume = "v" }'), "", "does not support volume_mount"),
        ("", 'secret "a" {\nprovider = "aws"\npath = "b"\n}', "no secret plugins"),
        ('volume "v" {\ntype = "hots"\nsource = "v"\n}', "", 'not "hots"'),
        ("", 'volume_mount { destination = "/data" }', "names no volume"),
        ('service {\nname = "a"\nport = "htp"\n}', "", "which the group's network lacks"),
    ],
)
def test_a_submission_is_rejected_and_a_stored_version_is_not(group, task, message):
    with pytest.raises(JobFileError, match=message) as rejection:
        load(source(group, task))
    assert all(problem.line for problem in rejection.value.problems)
    assert check_version(to_job(canonicalize(parsed(group, task))), ANY_CLUSTER).prepared.is_accepted


@pytest.mark.parametrize(
    "task", ["resources { disk = 500 }", 'vault {\nrole = "reader"\npolicies = ["reader"]\n}', "resources { iops = 1 }"]
)
def test_a_field_without_an_effect_is_a_warning(task):
    assert [problem.is_warning for problem in prepare(parsed("", task), ANY_CLUSTER).problems] == [True]
