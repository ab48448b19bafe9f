"""A wait for health finds the failure of its release, although a revert or a scaling has made a later version."""

import pytest

from orch.sdk.jobs.release_failures import is_reverted, sleeping_failure
from tests.support.cases import cases

BACK_TO_0 = "Failed due to unhealthy allocations - rolling back to job version 0"


def version(number, *, count=1, check=None, **fields):
    """A service, or with a `check` an endpoint."""
    identity = {"ID": "web", "Type": "service", "Version": number, "CreateIndex": 5, "JobModifyIndex": 10 + number}
    options = {"Endpoint": {"Check": check}} if check else None
    return {**identity, "Orch": options, "TaskGroups": [{"Name": "g", "Count": count}], **fields}


def failed(number, description="Failed due to unhealthy allocations", **fields):
    return {"JobVersion": number, "JobCreateIndex": 5, "Status": "failed", "StatusDescription": description, **fields}


@cases(
    "submitted, present, deployment, expected",
    a_count_is_reverted=(version(1, count=2), version(2), failed(1, BACK_TO_0), True),
    a_check_is_reverted=(version(1, check="/new"), version(2, check="/"), failed(1, BACK_TO_0), True),
    a_scaling_of_the_release_fails=(version(1, check="/new"), version(3, check="/"), failed(2, BACK_TO_0), True),
    a_later_release_goes_back_to_the_submission=(version(0), version(3, count=2), failed(1, BACK_TO_0), False),
    an_earlier_release_was_reverted=(version(3), version(4, count=2), failed(1, BACK_TO_0), False),
    a_purged_job_was_reverted=(version(1), version(2, count=2), failed(1, BACK_TO_0, JobCreateIndex=4), False),
    a_user_scales_a_failed_release=(version(1, count=2), version(2), failed(1), False),
    no_revert_was_possible=(version(1), version(2, count=2), failed(1, "not rolling back to job version 0"), False),
    the_service_was_submitted_again=(version(1, count=2), version(3, count=2), failed(1, BACK_TO_0), False),
    the_endpoint_was_submitted_again_and_sleeps=(
        version(1, check="/new"),
        version(4, check="/new", count=0),
        failed(1, BACK_TO_0),
        False,
    ),
)
def test_whether_a_submission_is_reverted(submitted, present, deployment, expected):
    assert is_reverted(submitted, present, [deployment]) == expected


@cases(
    "earlier, latest, has_failed",
    the_release_has_failed=(version(0, check="/"), failed(0), True),
    the_release_has_succeeded=(version(0, check="/"), failed(0, Status="successful"), False),
    a_stable_release_has_failed_to_wake=(version(0, check="/", Stable=True), failed(0), False),
    another_release_has_failed=(version(0, check="/old"), failed(0), False),
    the_release_has_no_deployment=(version(0, check="/"), None, False),
)
def test_whether_an_endpoint_sleeps_after_its_release_has_failed(earlier, latest, has_failed):
    sleeping = version(1, check="/", count=0)
    assert sleeping_failure(sleeping, latest, lambda: [sleeping, earlier]) == (latest if has_failed else None)


@cases("job", a_service_that_a_user_has_emptied=version(1, count=0), an_endpoint_that_is_awake=version(1, check="/"))
def test_only_a_sleeping_endpoint_has_its_versions_read(job):
    assert sleeping_failure(job, failed(0), pytest.fail) is None
