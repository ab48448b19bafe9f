"""Which releases of nodes a cluster accepts."""

from contextlib import nullcontext

import pytest

from orch.core.state.store import StateStore
from orch.core.watchers.upgrade import check_node
from orch.model.errors import BadRequest
from orch.model.levels import FORMAT_VERSION, Release
from tests.support.cases import cases
from tests.support.given_state import state_of
from tests.support.state_commands import make_node


def node_of(age):
    """A node whose release is so many levels older than this release."""
    newest = FORMAT_VERSION - age
    return make_node(attributes=Release(version="0", oldest=newest - 1, newest=newest).attributes())


@cases(
    "node, level, is_accepted",
    previous_release=(node_of(1), FORMAT_VERSION - 1, True),
    previous_release_after_the_finalization=(node_of(1), FORMAT_VERSION, False),
    later_release=(node_of(-1), FORMAT_VERSION - 1, False),
    node_that_reports_no_levels=(make_node(), FORMAT_VERSION, True),
)
def test_registration_of(node, level, is_accepted):
    with nullcontext() if is_accepted else pytest.raises(BadRequest, match=f"the cluster is at level {level}"):
        check_node(node, state_of(level=level))


def test_a_cluster_without_a_level_yet_accepts_any_release():
    assert check_node(node_of(-5), StateStore().snapshot()) is None
