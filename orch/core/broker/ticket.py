"""The part of an evaluation that the eval broker reads. The broker's process does not import the job model."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from typing import TypeVar

    from orch.model.scheduling.evaluation import Evaluation


class Ticket(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The fields of an `Evaluation` that decide when the evaluation is delivered."""

    id: str
    namespace: str
    job_id: str
    type: str
    priority: int
    create_index: int
    modify_index: int
    wait: int
    wait_until: int


def ticket_of(one: Evaluation) -> Ticket:
    """An evaluation's ticket."""
    return Ticket(
        one.id, one.namespace, one.job_id, one.type, one.priority, one.create_index, one.modify_index, one.wait,
        one.wait_until,
    )  # fmt: skip


if TYPE_CHECKING:
    E = TypeVar("E", bound=Evaluation | Ticket, default=Evaluation)
    """What a broker queues: whole evaluations, or their tickets."""
else:
    from typing import TypeVar

    E = TypeVar("E")
