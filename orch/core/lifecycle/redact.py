"""Removes secrets from task events, which anyone with `read-job` can see."""

from __future__ import annotations

from typing import Final, final

from msgspec.structs import replace

from orch.model.allocs.alloc import TaskEvent
from orch.task.redaction import Secrets

FIXED_TEXT: Final = frozenset(
    {"Received", "Started", "Killed", "Restarting", "Not Restarting", "Downloading Artifacts", "Main Tasks Dead"}
)
"""Event types that quote no outside text. Redacting a word of a known sentence would reveal the secret."""


@final
class Redactor(Secrets):
    """The secret values that the tasks of one allocation were given."""

    def event(self, event: TaskEvent) -> TaskEvent:
        """The event with every text field redacted."""
        if event.type in FIXED_TEXT:
            return event
        fields = {name: getattr(event, name) for name in event.__struct_fields__ if name != "type"}
        strings = {name: self.text(value) for name, value in fields.items() if value and isinstance(value, str)}
        if event.details:
            event = replace(event, details={key: self.text(value) for key, value in event.details.items()})
        return replace(event, **strings)
