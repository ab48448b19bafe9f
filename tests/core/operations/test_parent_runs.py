"""What the leader stores about a job's parents and a run's owner."""

import pytest

from orch.core.operations import parent_runs
from orch.core.operations.parent_runs import Family, _owner_accessor, _parent_runs, family_of
from orch.model.errors import BadRequest
from tests.support.cases import cases
from tests.support.given_state import group, state_of, version

RUN = {"Type": "batch", "Orch": {"Run": {"Script": {}}}}
ANNS = version(0, **RUN).changed(owner_accessor="ann", status="running")


@cases(
    "existing, job, owner",
    a_new_run=(None, version(0, **RUN), "bob"),
    an_update_in_place=(ANNS, version(1, Priority=60, **RUN), "ann"),
    other_tasks=(ANNS, version(1, group(code="b"), **RUN), "bob"),
    a_finished_run_again=(ANNS.changed(status="dead"), version(1, **RUN), "bob"),
    a_job_that_is_no_run=(None, version(0), ""),
)
def test_the_owner_after_bob_has_submitted(existing, job, owner):
    assert _owner_accessor(job, existing, "bob") == owner


def test_nothing_is_stored_before_the_upgrade_is_finalized():
    claimed = ANNS.changed(parent_runs=("other",))
    assert family_of(state_of(level=6), claimed, "bob", None) == Family()
    assert family_of(state_of(level=7), claimed, "bob", None) == Family((), "bob")


def test_a_program_that_starts_itself_ends_at_the_limit(monkeypatch):
    monkeypatch.setattr(parent_runs, "MAX_DEPTH", 2)
    assert _parent_runs(ANNS, ANNS.changed(parent_runs=("a",))) == ("a", ANNS.id)
    with pytest.raises(BadRequest, match="starts itself without end"):
        _parent_runs(ANNS, ANNS.changed(parent_runs=("a", "b")))
