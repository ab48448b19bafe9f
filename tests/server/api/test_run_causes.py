"""The sentence that says why a function or an array has failed."""

from orch.model.runs.summary import Calls, FailureGroup
from orch.server.api.runs.causes import describe_calls
from tests.support.cases import cases


@cases(
    "total, failed, are_items, text",
    nothing_has_failed=(5, 0, False, ""),
    a_single_call_needs_no_number=(1, 1, False, "KeyError"),
    a_single_item_has_one=(1, 1, True, "item 4: KeyError"),
    one_call_of_a_map=(5, 1, False, "call 4: KeyError"),
    each_kind_is_named=(5, 3, False, "call 4 (and 1 more): KeyError; call 0: OSError"),
    failures_beyond_the_groups_are_counted=(
        5,
        4,
        False,
        "call 4 (and 1 more): KeyError; call 0: OSError; 1 more failed",
    ),
)
def test_the_kinds_of_failure(total, failed, are_items, text):
    groups = (FailureGroup(min(failed, 2), (4,), 4, "KeyError", ""), FailureGroup(1, (0,), 0, "OSError", ""))
    assert describe_calls(Calls(total, total - failed, failed, groups[:failed], are_items=are_items)) == text
