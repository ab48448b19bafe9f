"""Recorded scenarios of the HTTP API, played against a real cluster: the same requests get the same answers."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Sequence
from typing import Any, Final

import pytest

from tests.support.vectors import StaleEntry, files
from tests.vectors.api.playing import Differs, Result, load_player, play_all
from tests.vectors.api.wording import REWORDED

CLUSTERS: Final = 3
MAX_SHOWN: Final = 60

NO_PIPES: Final = "orch captures output without pipes and notes of its own in the folders of a task"
SIGNALS: Final = "orch refuses a signal that does not exist, and names those that do"
FORGOTTEN: Final = "a node knows nothing more of an allocation that it has collected"
UNSUPPORTED: Final = "orch says that it does not support the feature, and names no edition of Nomad"
UNREADABLE: Final = "a file that cannot be read gives an error status, where Nomad gives 200 and the error as content"
PRIVATE: Final = "secrets belong to the task alone"
EVERYWHERE: Final = (
    Differs("*", "$.body*ConstraintFiltered*", "orch names the constraint where Nomad says that the class is known"),
    Differs("*", "$.body.CgroupParent", "the cgroup has orch's name"),
    Differs("*", "$.body*IdentitySigningKeyID", "nodes prove who they are by a secret, not by a signed identity"),
)
"""Where orch differs on purpose in any scenario."""
NOT_PLAYED: Final = {
    "client_behaviour/config_invalid": "orch rejects a job with an unknown driver key, so no task fails on a node",
}
DIFFERS: Final = (
    Differs("variables", "$.*", "variables can be filtered by their path", step=28),
    Differs("http_errors", "$.*", "another origin needs a token to read variables", step=45),
    *(Differs("jobs_register_errors", "$.*", "orch rejects a service's unknown port", step=step) for step in (53, 62)),
    Differs("event_stream", "$.body*", "a plan that is accepted in full ends its evaluation in one write", step=9),
    *(Differs("enterprise_answers", "$.*", "orch has quotas", step=step) for step in range(6)),
    *(Differs("enterprise_answers", "$.text", UNSUPPORTED, step=step) for step in (*range(6, 12), 13)),
    Differs("allocs", "$.text", UNSUPPORTED, step=46),
    Differs("namespaces", "$.text", UNSUPPORTED, step=11),
    *(Differs("metrics", "$", "orch exports no constants for BoltDB and the log's age", step=step) for step in (3, 4)),
    Differs("client_fs", "$.body*", NO_PIPES),
    *(Differs("client_fs", "$.status", UNREADABLE, step) for step in (23, 25, 27, 28, 29, 30, 35, 37, 38, 39, 52)),
    Differs("client_behaviour/logs_rotate", "$.body*", NO_PIPES),
    Differs("client_behaviour/logs_rotate", "$.text", "the task writes while it is read", step=3, varies=True),
    Differs("client_behaviour/artifacts", "$.text", "a decompressed file is not world-writable", step=28),
    Differs("client_behaviour/artifacts", "$.body*Events*", "a refused download is retried; no URL is quoted", step=50),
    Differs("client_behaviour/dirs_modes", "$.text", PRIVATE),
    Differs("client_behaviour/user_nobody", "$.text", PRIVATE),
    Differs("allocs", "$.*", SIGNALS, step=19),
    Differs("allocs", "$.*", SIGNALS, step=24),
    Differs("allocs", "$.*", "a signal that does not exist is refused by name", step=19),
    Differs("allocs", "$.body.TaskStates*", "so it is no event, and ended no task", step=24),
    Differs("agent", "$.body.config.ConfigPaths", "the configuration is made of other parts", step=1),
    Differs("agent", "$.body.eval_broker", "orch also reports its eval broker actor", step=14),
    Differs("allocs", "$.*", FORGOTTEN, step=42, varies=True),
    Differs("allocs", "$.*", FORGOTTEN, step=45, varies=True),
    Differs("client_behaviour/check_http_404", "$.body*", "a check runs at once", step=2, varies=True),
    Differs("nodes", "$.body.LastAllocUpdateIndex", "0 on a node that has run nothing yet", step=13, varies=True),
    Differs("nodes", "$.body.EvalCreateIndex", "who left a drained node by now is not concerned", step=37, varies=True),
)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_scenarios_are_answered_as_recorded() -> None:
    check_scenarios("api", DIFFERS)


def check_scenarios(family: str, differs: Sequence[Differs]) -> None:
    """Play every step of every scenario of a family; fail where orch answers otherwise, but for what is listed."""
    scenarios = tuple(_scenarios(family))
    if not scenarios:
        pytest.skip(f"no scenarios of a plain cluster in {family}")
    results = play_all(scenarios, clusters=CLUSTERS)
    listed, used = (*EVERYWHERE, *REWORDED, *differs), set[Differs]()
    suspects = {result.scenario for result in results if any(_wrong(result, listed, used))}
    # Some recorded steps race with the scheduler: what differs must do so again when nothing else is going on.
    again = play_all((one for one in scenarios if one["id"] in suspects), clusters=1) if suspects else []
    wrong = [line for result in again for line in _wrong(result, listed, used)]
    for entry in differs:
        if entry not in used and not entry.varies:
            warnings.warn(f"{entry} covers nothing: remove it", StaleEntry, stacklevel=1)
    agreed = sum(result.agreed for result in results)
    assert not wrong, f"{len(wrong)} differences, {agreed} steps agree:\n" + "\n".join(wrong[:MAX_SHOWN])


def _scenarios(family: str) -> Iterator[dict[str, Any]]:
    """Those of one agent without access control, the longest first."""
    player = load_player()
    for path in sorted(files(family, "*.json"), key=lambda path: -path.stat().st_size):
        for scenario in () if path.stem == "cli" else player.scenarios_in(path):
            if scenario.get("profile", "plain") == "plain" and scenario["id"] not in NOT_PLAYED:
                yield scenario


def _wrong(result: Result, listed: Sequence[Differs], used: set[Differs]) -> Iterator[str]:
    for step, what, problem in result.problems:
        covering = [entry for entry in listed if entry.covers(result.scenario, step, problem)]
        used.update(covering)
        if not covering:
            yield f"{result.scenario} step {step} ({what}): {problem[:300]}"
