"""Children of parameterized and periodic jobs."""

from __future__ import annotations

import pytest

from orch.model.errors import UserError
from tests.requests.conftest import Desk


def test_dispatching_twice_with_one_token_gives_one_child(desk: Desk) -> None:
    desk.register(Type="batch", ParameterizedJob={"Payload": "optional"})
    first = desk.ask("job.dispatch", Namespace="default", JobID="web", IdempotencyToken="t", Payload=b"x")
    second = desk.ask("job.dispatch", Namespace="default", JobID="web", IdempotencyToken="t", Payload=b"x")
    assert first["DispatchedJobID"] == second["DispatchedJobID"]
    assert first["EvalID"] and not second["EvalID"]
    assert len(desk.store.snapshot().jobs_by_parent("default", "web")) == 1


def test_a_periodic_job_is_launched_when_asked(desk: Desk) -> None:
    desk.register(Type="batch", Periodic={"Specs": ["@daily"]})
    reply = desk.ask("job.force", Namespace="default", JobID="web")
    (child,) = desk.store.snapshot().jobs_by_parent("default", "web")
    assert child.id.startswith("web/periodic-") and reply["EvalID"]


def test_other_jobs_are_not_launched(desk: Desk) -> None:
    desk.register()
    with pytest.raises(UserError, match="is not periodic"):
        desk.ask("job.force", Namespace="default", JobID="web")
    with pytest.raises(UserError, match="no parameterized block"):
        desk.ask("job.dispatch", Namespace="default", JobID="web")
