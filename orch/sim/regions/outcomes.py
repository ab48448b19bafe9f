"""How a submission must end in each region, by the rules of docs/reference/multiregion.md."""

from __future__ import annotations

from typing import Final

from orch.model.regions.multiregion import FAIL_ALL, FAIL_LOCAL
from orch.model.scheduling.deployment import BLOCKED, FAILED, SUCCESSFUL
from orch.model.values import Json
from orch.sim.regions.region import NODES, START_ERROR

STALLED: Final = "stalled"
"""The deployment is running, and lacks only capacity past its progress deadline."""
NOT_STARTED: Final = "not started"
ABORTED: Final = "aborted"
"""Failed or not started, depending on when another region failed."""


def expected(job: Json) -> dict[str, str]:
    """Each region's outcome, in the order of the rollout: a deployment's status, or a constant of this module."""
    strategy = job["Multiregion"]["Strategy"]
    outcomes = {block["Name"]: _alone(job, block) for block in job["Multiregion"]["Regions"]}
    if set(outcomes.values()) == {BLOCKED}:
        return dict.fromkeys(outcomes, SUCCESSFUL)
    if strategy["OnFailure"] == FAIL_LOCAL:
        return outcomes
    names, stalled = list(outcomes), 0
    for name in names:
        if 0 < strategy["MaxParallel"] <= stalled:  # a stalled region keeps its turn
            outcomes[name] = NOT_STARTED
        stalled += outcomes[name] == STALLED
    if failed := [at for at, name in enumerate(names) if outcomes[name] == FAILED]:
        first = 0 if strategy["OnFailure"] == FAIL_ALL else failed[0]
        outcomes.update(dict.fromkeys(names[first:], ABORTED))
    return outcomes


def _alone(job: Json, block: Json) -> str:
    """The outcome in a region that gets its turn, and that no other region aborts."""
    config = job["TaskGroups"][0]["Tasks"][0]["Config"]
    if START_ERROR in (config or {}) or START_ERROR in (block["Meta"] or {}):
        return FAILED
    return STALLED if block["Count"] > NODES else BLOCKED
