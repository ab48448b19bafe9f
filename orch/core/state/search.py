"""Prefix search and fuzzy search over all named objects.

Both return a limited number of objects per type, in key order, and report which types were truncated. Scanning a
million objects takes a second, so a search runs in steps. The caller enforces ACLs through the contexts and through
`may_see`, which is called for each object that could be returned. That matters most for variables, which are searched
in all namespaces whatever the request says.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import batched, islice
from operator import attrgetter, methodcaller
from typing import Any, Final, NamedTuple

from orch.core.state.rows.prefixes import BadPrefix, even_prefix, id_start
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.model.errors import UserError
from orch.model.jobs.job import Job, Task
from orch.model.values import DEFAULT_NAMESPACE

MAX_OBJECTS: Final = 20
"""Maximum number of objects scanned per type (Nomad: `limit_query`)."""
MAX_RESULTS: Final = 100
"""The maximum number of matches returned per context (Nomad: `limit_results`)."""
STEP: Final = 2_000
"""Objects scanned per step."""
MIN_TEXT: Final = 2


class Kind(NamedTuple):
    """How to search one context: a function that lists its objects, and the field that has an object's name."""

    records: Callable[[Snapshot], Iterable[Any]]
    name: str
    is_id: bool = False
    has_namespace: bool = True


KINDS: Final[Mapping[str, Kind]] = {
    "allocs": Kind(methodcaller("allocs"), "id", is_id=True),
    "jobs": Kind(methodcaller("jobs"), "id"),
    "nodes": Kind(methodcaller("nodes"), "id", is_id=True, has_namespace=False),
    "node_pools": Kind(methodcaller("node_pools"), "name", has_namespace=False),
    "evals": Kind(methodcaller("evals"), "id", is_id=True),
    "deployment": Kind(methodcaller("deployments"), "id", is_id=True),
    "plugins": Kind(methodcaller("csi_plugins"), "id", has_namespace=False),
    "volumes": Kind(methodcaller("csi_volumes"), "id"),
    "scaling_policy": Kind(methodcaller("scaling_policies"), "id", has_namespace=False),
    "vars": Kind(methodcaller("variables"), "path", has_namespace=False),
    "namespaces": Kind(methodcaller("namespaces"), "name", has_namespace=False),
    "host_volumes": Kind(methodcaller("host_volumes"), "id"),
    "quotas": Kind(methodcaller("quotas"), "name", has_namespace=False),
}
ALL: Final = tuple(context for context in KINDS if context != "quotas")
"""The contexts of `all`, in Nomad's order. Quotas join them only in a cluster that has quotas."""

BY_PREFIX: Final = frozenset({"evals", "deployment", "scaling_policy", "volumes"})
"""Contexts whose objects have no names; a fuzzy search matches them by prefix."""


MaySee = Callable[[str, Any], bool]
"""Whether the caller may see an object of a context."""


def _anything(context: str, record: Any) -> bool:
    return True


class Found(NamedTuple):
    """Names by context, and the contexts that were truncated."""

    matches: dict[str, tuple[str, ...]]
    truncated: frozenset[str]


class Match(NamedTuple):
    """An object whose name contains the text. `scope` is its path, outermost first."""

    name: str
    scope: tuple[str, ...] = ()


class FuzzyFound(NamedTuple):
    """Matches by context, best first, and the contexts that were truncated."""

    matches: dict[str, tuple[Match, ...]]
    truncated: frozenset[str]


def contexts_of(context: str, *, has_quotas: bool = False) -> tuple[str, ...]:
    """The contexts that a request asks for. Raises: UserError for an unknown one."""
    if context == "all":
        return tuple(KINDS) if has_quotas else ALL
    if context not in KINDS:
        known = " ".join(KINDS if has_quotas else ALL)
        raise BadContext(f'the search context "{context}" does not exist: use all, or one of {known}')
    return (context,)


class BadContext(UserError):
    """The context is unknown."""

    status = 500


def search_prefix(
    view: Snapshot, prefix: str, contexts: Sequence[str], namespace: str, *, may_see: MaySee = _anything
) -> Steps[Found]:
    """Objects with this ID or name prefix; `*` is all namespaces.

    A context in which the prefix is invalid is left out; a context without a match is empty.
    """
    matches: dict[str, tuple[str, ...]] = {}
    truncated: set[str] = set()
    start = prefix if tuple(contexts) == ("jobs",) else even_prefix(prefix)
    for context in contexts:
        try:
            records, more = yield from _first_records(view, context, start, namespace, may_see)
        except BadPrefix:
            continue
        names = map(attrgetter(KINDS[context].name), records)
        matches[context] = tuple(name for name in names if name.startswith(prefix))
        if more:
            truncated.add(context)
    return Found(matches, frozenset(truncated))


def _first_records(
    view: Snapshot, context: str, start: str, namespace: str, may_see: MaySee
) -> Steps[tuple[list[Any], bool]]:
    """The first objects with this prefix, in key order, and whether there are more."""
    kind = KINDS[context]
    beginning = id_start(start) if kind.is_id else start
    wanted = namespace or DEFAULT_NAMESPACE
    records = list(kind.records(view))  # a copy: the table changes during the search
    # IDs are unique in the cluster, names only within their namespace.
    is_scoped = not kind.is_id and any(hasattr(record, "namespace") for record in records[:1])
    name_of = attrgetter(kind.name)
    order = attrgetter("namespace", kind.name) if is_scoped else name_of

    def is_visible(record: Any) -> bool:
        return (wanted == "*" or not kind.has_namespace or record.namespace == wanted) and may_see(context, record)

    first: list[Any] = []
    for step in batched(records, STEP, strict=False):
        found = [record for record in step if name_of(record).startswith(beginning)] if beginning else step
        if len(first) > MAX_OBJECTS:
            last = order(first[-1])
            found = [record for record in found if order(record) < last]
        first = list(islice(filter(is_visible, sorted([*first, *found], key=order)), MAX_OBJECTS + 1))
        yield
    return first[:MAX_OBJECTS], len(first) > MAX_OBJECTS


def search_fuzzy(
    view: Snapshot, text: str, contexts: Sequence[str], namespace: str, *, may_see: MaySee = _anything
) -> Steps[FuzzyFound]:
    """Objects whose name contains the text, ignoring case. Jobs are searched with their groups, tasks and services.

    Raises: UserError if the text is too short.
    """
    if len(text.encode()) < MIN_TEXT:
        raise UserError(f"a fuzzy search needs {MIN_TEXT} or more characters, not {len(text.encode())}")
    matches: dict[str, tuple[Match, ...]] = {}
    truncated: set[str] = set()
    for context in contexts:
        if context in BY_PREFIX:
            found = yield from search_prefix(view, text, (context,), namespace, may_see=may_see)
            matches.update({name: tuple(map(Match, names)) for name, names in found.matches.items()})
            truncated |= found.truncated
            continue
        records, more = yield from _first_records(view, context, "", namespace, may_see)
        ranked = _rank(text.lower(), context, records)
        matches.update({name: found[:MAX_RESULTS] for name, found in ranked.items()})
        truncated.update(name for name, found in ranked.items() if len(found) > MAX_RESULTS)
        if more:
            # If the last object examined still matched, later objects may match too.
            truncated.update(_rank(text.lower(), context, records[-1:]))
    return FuzzyFound(matches, frozenset(truncated))


def _rank(text: str, context: str, records: Iterable[Any]) -> dict[str, tuple[Match, ...]]:
    """Matches by context, ordered by the position of the text in the name, then by name length."""
    found: dict[str, list[tuple[int, int, Match]]] = {}
    for record in records:
        for kind, match in _named_parts(context, record):
            place = match.name.lower().find(text)
            if place >= 0:
                found.setdefault(kind, []).append((place, len(match.name), match))
    return {kind: tuple(match for _, _, match in sorted(matches)) for kind, matches in found.items()}


def _named_parts(context: str, record: Any) -> Iterator[tuple[str, Match]]:
    """All searchable names of an object, each with its context."""
    if context == "jobs":
        yield from _job_parts(record)
    elif context == "nodes":
        yield context, Match(record.name, (record.id,))
    elif context in ("allocs", "host_volumes"):
        yield context, Match(record.name, (record.namespace, record.id))
    elif context == "vars":
        yield context, Match(record.path, (record.namespace, record.path))
    elif context == "node_pools":
        yield context, Match(record.name, (record.name,))
    else:
        yield context, Match(getattr(record, KINDS[context].name))


def _job_parts(job: Job) -> Iterator[tuple[str, Match]]:
    inside = (job.namespace, job.id)
    yield "jobs", Match(job.name, inside)
    for group in job.task_groups:
        yield "groups", Match(group.name, inside)
        for service in group.services:
            yield "services", Match(service.name, (*inside, group.name))
        for task in group.tasks:
            yield "tasks", Match(task.name, (*inside, group.name))
            yield from _task_parts(task, (*inside, group.name, task.name))


CONFIGURED: Final = {
    "docker": ("images", "image"),
    "exec": ("commands", "command"),
    "raw_exec": ("commands", "command"),
    "java": ("classes", "class"),
}
"""For each driver, the search context and the config key that names what the task runs."""


def _task_parts(task: Task, inside: tuple[str, ...]) -> Iterator[tuple[str, Match]]:
    for service in task.services:
        yield "services", Match(service.name, inside)
    context, key = CONFIGURED.get(task.driver, ("", ""))
    value = task.config.get(key)
    if isinstance(value, str):
        yield context, Match(value, inside)
