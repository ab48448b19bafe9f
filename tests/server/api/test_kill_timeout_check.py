"""A run does not queue with a kill timeout that a node would cut short."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.model.allocs.stopping import KILL_LIMIT_ATTRIBUTE, RUN_KILL_LIMIT_ATTRIBUTE
from orch.model.errors import BadRequest
from orch.model.nodes.node import Node
from orch.model.values import MINUTE, SECOND
from orch.server.api.kill_timeout_check import check_kill_timeout
from tests.support import run_blocks
from tests.support.cases import cases

RUN = run_blocks.script()


@cases(
    "orch, timeout, status, is_rejected",
    run_over_the_limit=(RUN, MINUTE, "ready", True),
    run_with_a_written_duration=(RUN, "11s", "ready", True),
    run_at_the_limit=(RUN, 10 * SECOND, "ready", False),
    run_with_the_default=(RUN, 30 * SECOND, "ready", False),
    run_that_only_a_lost_node_would_limit=(RUN, MINUTE, "down", False),
    malformed_run=(RUN, "soon", "ready", False),
    job_file=(None, MINUTE, "ready", False),
)
def test_a(orch, timeout, status, is_rejected):
    nodes = [Node(name="fake"), Node(name="strict", status=status, attributes={KILL_LIMIT_ATTRIBUTE: "10s"})]
    state = SimpleNamespace(namespace=lambda _: None, nodes_by_pool={"default": nodes}.get)
    job = {"Orch": orch, "TaskGroups": [{"Tasks": [{"KillTimeout": timeout}]}]}
    with pytest.raises(BadRequest, match=r'node "strict" .* after 10s') if is_rejected else nullcontext():
        check_kill_timeout(job, state)


def test_a_job_file_is_told_of_the_cap_that_a_run_does_not_have():
    nodes = [Node(name="usual", attributes={KILL_LIMIT_ATTRIBUTE: "30s", RUN_KILL_LIMIT_ATTRIBUTE: "1h"})]
    state = SimpleNamespace(namespace=lambda _: None, nodes_by_pool={"default": nodes}.get)
    job = {"TaskGroups": [{"Tasks": [{"KillTimeout": MINUTE}]}]}
    assert "kills a task after 30s" in check_kill_timeout(job, state)
    assert check_kill_timeout({**job, "Orch": RUN}, state) == ""
