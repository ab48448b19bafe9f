"""Converts the commands of old log entries."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.formats.state.rows import upgraded_evaluation, upgraded_record
from orch.model.command import EvalUpdate, NamespaceDelete, NamespaceUpsert
from orch.model.command_base import Command
from orch.model.regions.federation import ObjectsReplicate
from orch.model.run_data.stored import DataCommit

NAMESPACE_COMMANDS: Final = (NamespaceUpsert, NamespaceDelete, ObjectsReplicate)
"""Up to format 3, these commands purged nothing from a namespace."""


def upgraded_command(command: Command, version: int) -> Command:
    """The command of an entry that has this format version."""
    if isinstance(command, DataCommit):  # in any version, since the recall from an archive commits old records
        return replace(command, records=tuple(map(upgraded_record, command.records)))
    if version > 3:
        return command
    if isinstance(command, EvalUpdate):
        return replace(command, evals=tuple(map(upgraded_evaluation, command.evals)))
    if isinstance(command, NAMESPACE_COMMANDS):
        return replace(command, purges=False)
    return command
