"""Bugs to inject into the multi-region protocols, to test the checkers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from orch.core.operations.multiregion import offers, overflow, strategy
from orch.core.operations.multiregion.messages import Call, Conversation
from orch.core.state.apply import federation as apply_federation
from orch.core.state.apply import multiregion as apply_multiregion
from orch.core.state.snapshots import restoring
from orch.core.watchers import deployments
from orch.model.errors import OrchError
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import FAIL_LOCAL, Message, Overflow
from orch.sim.planted import Mutant, altered, always, instead


def _give_up_offers(original: Callable[..., Conversation[None]]) -> Callable[..., Conversation[None]]:
    def drive(record: Overflow, down: frozenset[str]) -> Conversation[None]:
        try:
            yield from original(record, down)
        except OrchError:
            if record.state == states.OFFERED:
                waiting = replace(record, state=states.WAITING, holder="")
                message = Message(namespace=record.namespace, job_id=record.job_id, overflow=waiting)
                yield Call(record.stamp[1], overflow.UPDATE, message)

    return drive


def _overwrite(record: Any, view: Any, *, into: Any) -> None:
    into.put(replace(record, modify_index=view.index))


def _with_strategy(**fields: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return lambda original: lambda rollout, *rest: original(replace(rollout, **fields), *rest)


REGIONS_MUTANTS: Final = (
    Mutant("an offer that times out goes elsewhere", overflow, "drive", _give_up_offers),
    Mutant(
        "a declined offer leaves no fence",
        offers,
        "offer_of",
        altered(lambda known: known if known is None or known.is_accepted else replace(known, stamp=(0, ""))),
    ),
    Mutant("records are written without compare-and-swap", apply_multiregion, "_swap", instead(_overwrite)),
    Mutant("max_parallel is ignored", strategy, "_started", _with_strategy(max_parallel=0)),
    Mutant("a stalled region always gives up its turn", strategy, "_started", _with_strategy(on_failure=FAIL_LOCAL)),
    Mutant("a stalled region never gives up its turn", strategy, "_started", _with_strategy(on_failure="")),
    Mutant("on_failure is ignored", strategy, "_aborted", _with_strategy(on_failure="")),
    Mutant("lack of capacity fails a region", deployments, "_waits_for_capacity", always(False)),
    Mutant("a healthy region does not wait for the others", deployments, "_is_held", always(False)),
    Mutant("a restore forgets revocations", restoring, "_keep_revocations", always(None)),
    Mutant("replication writes a token that was revoked meanwhile", apply_federation, "is_revoked", always(False)),
)
