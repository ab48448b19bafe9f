"""Interpolation of references such as `${attr.cpu.arch}` or `${NOMAD_PORT_http}`, which happens on the node.

`fill` walks any block of a job by its fields, so a new string field is interpolated unless `VERBATIM` exempts it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from orch.model.document import Document
from orch.model.jobs import service as sv
from orch.model.jobs.resources import NetworkResource
from orch.model.values import NIL_MAP, FrozenMap

Replace = Callable[[str], str]
"""Returns a string with its references replaced."""

_REFERENCE: Final = re.compile(r"\$\{([a-zA-Z0-9_\-.]+)\}")

VERBATIM: Final[Mapping[type[Document], frozenset[str]]] = {
    sv.Service: frozenset({"identity", "task_name", "provider", "cluster"}),
    sv.ServiceCheck: frozenset({"task_name"}),
}
"""Fields that the servers have already acted on as they were written."""


def replace(text: str, *values: Mapping[str, str]) -> str:
    """Replace each reference from the first map that has its name. Unknown references stay as written."""

    def value_of(match: re.Match[str]) -> str:
        return next((known[match[1]] for known in values if match[1] in known), match[0])

    return _REFERENCE.sub(value_of, text) if "${" in text else text


def fill[D: Document](document: D, replace_in: Replace) -> D:
    """A block of a job, with the references in all its strings, map keys and nested blocks replaced."""
    changes: dict[str, object] = {}
    for name in type(document).model_fields.keys() - VERBATIM.get(type(document), frozenset()):
        old = getattr(document, name)
        if old:
            new = _keys(old, replace_in) if name == "config" else _value(old, replace_in)
            if new != old:
                changes[name] = new
    return document.changed(**changes) if changes else document


def fill_service(
    service: sv.Service, replace_in: Replace, job: str = "", group: str = "", task: str = ""
) -> sv.Service:
    """A service as it is registered. Its name may also use `${JOB}`, `${TASKGROUP}`, `${TASK}` and `${BASE}`."""
    if job and "${" in service.name:
        owner = task or "group"
        names = {"JOB": job, "TASKGROUP": group, "TASK": owner, "BASE": f"{job}-{group}-{owner}"}
        service = service.changed(name=replace(service.name, names))
    return fill(service, replace_in)


def fill_network(network: NetworkResource, replace_in: Replace) -> NetworkResource:
    """A group's network as it is created. Its mode and ports stay as the scheduler saw them."""
    filled = fill(network, replace_in)
    return network.changed(hostname=filled.hostname, dns=filled.dns, cni=filled.cni)


def _keys(config: Mapping[str, object], replace_in: Replace) -> Mapping[str, object]:
    """Only the keys of free-form configuration are interpolated: Envoy has its own syntax for the values."""
    return FrozenMap({replace_in(key): value for key, value in config.items()}) or NIL_MAP


def _value(value: Any, replace_in: Replace) -> Any:
    if isinstance(value, str):
        return replace_in(value)
    if isinstance(value, Document):
        return fill(value, replace_in)
    if isinstance(value, Mapping):
        return FrozenMap({replace_in(key): _value(item, replace_in) for key, item in value.items()}) or NIL_MAP
    if isinstance(value, Sequence):
        return tuple(_value(item, replace_in) for item in value) or value
    return value
