"""The variables and services that a rendering reads by name, and how it gets many of them in few calls.

A rendering reads one dependency after another, and each read would wait for a server. So after a few such reads, a
*preview* executes the template with the results at hand, and takes every other variable and service as absent. One
batch then fetches all that the preview has asked for. Its output is dropped, so a wrong guess changes no result.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, final

from orch.common.interfaces import Lookup, Servers
from orch.model.errors import OrchError
from orch.model.lang.gotemplate import TemplateError
from orch.node.templates.dependencies import Round

FIRST_PREVIEW: Final = 4
"""The lookup at which the first preview runs. The number doubles, because a preview cannot follow a chain of names."""

Announce = Callable[[Lookup], None]
"""Is told of each lookup before the rendering reads it."""


def key_of(lookup: Lookup) -> str:
    """The lookup's name among the dependencies."""
    return f"services {lookup.name}" if lookup.kind == "services" else " ".join(lookup)


def look_up(servers: Servers, lookup: Lookup, alloc_id: str, task: str) -> Any:
    """Read one variable or service. Raises: OrchError."""
    if lookup.kind == "services":
        return servers.services(lookup.namespace, lookup.name)
    read = servers.variable if lookup.kind == "variable" else servers.variable_metadata
    return read(lookup.namespace, lookup.name, alloc_id, task)


@final
class ReadAhead:
    """Adds to a round what one rendering is about to read. `preview` executes the template once more."""

    def __init__(
        self, current: Round, preview: Callable[[Round, Announce], object], servers: Servers, alloc_id: str, task: str
    ) -> None:
        self._round = current
        self._preview = preview
        self._servers = servers
        self._reader = alloc_id, task
        self._misses = 0
        self._next_preview = FIRST_PREVIEW

    def announce(self, lookup: Lookup) -> None:
        """Fetch a batch if the rendering has often had to wait."""
        if key_of(lookup) in self._round:
            return
        self._misses += 1
        if self._misses == self._next_preview:
            self._next_preview *= 2
            if len(wanted := self._coming()) > 1:
                for one, result in self._servers.look_up_many(wanted, *self._reader).items():
                    self._round.add(key_of(one), result)

    def _coming(self) -> list[Lookup]:
        known, wanted = self._round.closed_copy(), []

        def take_as_absent(lookup: Lookup) -> None:
            if key_of(lookup) not in known:
                known.add(key_of(lookup), () if lookup.kind == "services" else None)
                wanted.append(lookup)

        with suppress(TemplateError, OrchError):
            self._preview(known, take_as_absent)
        return wanted
