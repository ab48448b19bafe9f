"""Filtering, ordering and pagination of lists, done incrementally because a list of all allocations may take long."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from heapq import merge, nlargest, nsmallest
from operator import attrgetter
from time import perf_counter
from typing import Any, Final, TypeAlias

from orch.core.acl.redaction import redacted
from orch.core.state.rows.steps import Steps
from orch.model.errors import BadRequest
from orch.server.api.encoding.large import Deferred
from orch.server.api.filtering.evaluate import Filter, compile_filter
from orch.server.api.http.query import Query

RUN: Final = 5_000
"""Records sorted at a time."""
BATCH: Final = 100
"""Records that are scanned or encoded in one step."""
BATCH_STEPS: Final = 2_000
BATCH_SECONDS: Final = 0.003
"""Steps of a filter, and time for converting items, after which a batch ends early."""

Batches: TypeAlias = Generator[list[Any], None, str]
"""The items in batches, which may be empty, followed by the token of the next page, if any."""


@dataclass(frozen=True, slots=True)
class Order:
    """An order of records: its sort key, and how a page token encodes and decodes that key.

    `age`: the primary numeric key, if any. A token that cannot be decoded (None) is compared as a string, as in Nomad.
    """

    key: Callable[[Any], Any]
    show: Callable[[Any], str]
    read: Callable[[str], Any]
    age: Callable[[Any], int] | None = None


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a list. `is_rest`: the page extends to the end of the list."""

    batches: Batches
    is_rest: bool = False

    def items(self) -> Steps[list[Any]]:
        """All items of the page."""
        items: list[Any] = []
        for batch in self.batches:
            items += batch
            yield
        return items


def _numbered(token: str) -> tuple[int, str] | None:
    number, dot, rest = token.partition(".")
    is_number = dot and number.isascii() and number.isdecimal() and int(number) < 2**64
    return (int(number), rest) if is_number else None


BY_NAME: Final = Order(lambda r: (r.namespace, r.id), ".".join, lambda token: tuple(token.partition(".")[::2]))
"""By namespace and id."""
BY_ID: Final = Order(attrgetter("id"), str, str)
BY_AGE: Final = Order(
    attrgetter("create_index", "id"), lambda key: f"{key[0]}.{key[1]}", _numbered, attrgetter("create_index")
)
"""The oldest first."""
BY_CHANGE: Final = Order(
    attrgetter("modify_index", "id"), lambda key: f"{key[0]}.{key[1]}", _numbered, attrgetter("modify_index")
)
"""Oldest modification first."""


def page[T](
    records: Iterable[T],
    query: Query,
    order: Order,
    show: Callable[[T], Any],
    *,
    extra: Callable[[T], Mapping[str, object]] | None = None,
    newest_first: bool = False,
    among: Callable[[T], bool] = lambda _: True,
) -> Page:
    """The requested page of the records that satisfy `among`. `extra`: further fields that filters can use.

    Raises: BadRequest for an invalid filter or page size. The batches raise it for a filter that does not fit the
    records.
    """
    size, chosen = query.per_page, query_filter(query)
    backwards = (query.text("reverse") == "true") != newest_first
    token = query.text("next_token")
    is_next = _from(token, order, backwards=backwards) if token else None
    all_records = list(records)

    def is_wanted(record: T) -> tuple[bool, int]:
        return (True, 0) if chosen is None else _matches(chosen, redacted(record, query.principal.acl), extra)

    def batches() -> Batches:
        runs: list[Sequence[T]] = []
        needed = size + 1 if size > 0 and chosen is None else 0
        for run in _runs(all_records, order, needed, among=among, is_next=is_next, backwards=backwards):
            runs.append(run)
            yield []
        return (yield from _shown(merge(*runs, key=order.key, reverse=backwards), size, order, is_wanted, show))

    return Page(batches(), is_rest=not size)


def every[T](records: Iterable[T], show: Callable[[T], Any]) -> Page:
    """All records in their given order."""
    return Page(_shown(records, 0, BY_ID, lambda _: (True, 0), show), is_rest=True)


def matching[T](records: Iterable[T], query: Query) -> Page:
    """All records that match the request's filter, for a list without pages. Raises: BadRequest, as `page` does."""
    chosen = query_filter(query)

    def is_wanted(record: T) -> tuple[bool, int]:
        return (True, 0) if chosen is None else _matches(chosen, redacted(record, query.principal.acl), None)

    return Page(_shown(records, 0, BY_ID, is_wanted, lambda record: record), is_rest=True)


def _runs[T](
    records: list[T],
    order: Order,
    needed: int,
    *,
    among: Callable[[T], bool],
    is_next: Callable[[T], bool] | None,
    backwards: bool,
) -> Generator[Sequence[T]]:
    """The candidate records in sorted runs, each cut to its first `needed` records unless that is 0.

    Tables are nearly sorted by age, so the first runs hold the page, and later runs only need their ages compared.
    """
    places = range(0, len(records), RUN)
    best: list[int] = []
    for place in reversed(places) if backwards else places:
        run: Sequence[T] = list(filter(among, records[place : place + RUN]))
        if run and needed and order.age is not None:
            ages = list(map(order.age, run))
            if len(best) == needed and (max(ages) < best[-1] if backwards else min(ages) > best[-1]):
                yield ()
                continue
        if is_next is not None:
            run = list(filter(is_next, run))
        if needed:
            run = (nlargest if backwards else nsmallest)(needed, run, key=order.key)
            if order.age is not None:
                best = sorted([*best, *map(order.age, run)], reverse=backwards)[:needed]
        else:
            run = sorted(run, key=order.key, reverse=backwards)
        yield run


def _shown[T](
    found: Iterable[T], size: int, order: Order, is_wanted: Callable[[T], tuple[bool, int]], show: Callable[[T], Any]
) -> Batches:
    items: list[Any] = []
    given = work = 0
    began = perf_counter()
    for number, record in enumerate(found, 1):
        matches, steps = is_wanted(record)
        work += steps
        if matches:
            if size and given >= size:
                yield items
                return order.show(order.key(record))
            items.append(show(record))
            given += 1
        is_long = matches and (type(items[-1]) is Deferred or perf_counter() - began > BATCH_SECONDS)
        if number % BATCH == 0 or work > BATCH_STEPS or is_long:
            yield items
            items, work, began = [], 0, perf_counter()
    yield items
    return ""


def _from(token: str, order: Order, *, backwards: bool) -> Callable[[Any], bool]:
    """Whether a record is at or after a page token."""
    start = order.read(token)
    if start is None:
        return lambda one: order.show(order.key(one)) <= token if backwards else order.show(order.key(one)) >= token
    return lambda one: bool(order.key(one) <= start if backwards else order.key(one) >= start)


def _matches[T](chosen: Filter, record: T, extra: Callable[[T], Mapping[str, object]] | None) -> tuple[bool, int]:
    try:
        return chosen.evaluate(record, extra(record) if extra else None)
    except BadRequest as error:
        raise BadRequest(f"cannot apply the filter: {error}") from error


def query_filter(query: Query) -> Filter | None:
    """The request's filter. Raises: BadRequest."""
    text = query.text("filter")
    if not text:
        return None
    try:
        return compile_filter(text)
    except BadRequest as error:
        raise BadRequest(f"failed to create result paginator: the filter is malformed: {error}") from error
