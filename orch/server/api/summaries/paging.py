"""Search, status filter, sort order and page of a list."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypedDict

from orch.model.errors import BadRequest
from orch.server.api.http.query import Query

PAGE_SIZE: Final = 50


def natural(name: str) -> str:
    """A sort key that puts `node-2` before `node-10`."""
    return re.sub(r"[0-9]+", lambda digits: digits[0].zfill(20), name)


class ListPage(TypedDict):
    """A page of a list. `Total` counts the rows of all pages, and `Statuses` the rows before the status filter."""

    Items: list[object]
    Total: int
    Page: int
    Pages: int
    Statuses: Counter[str]


def page_number(query: Query) -> int:
    """The requested page, from 1. Raises: BadRequest."""
    number = query.text("page") or "1"
    if not (number.isascii() and number.isdecimal() and len(number) < 10):
        raise BadRequest(f"page must be a positive number, not {number[:20]!r}")
    return max(int(number), 1)


class StreamedPage[T](NamedTuple):
    """The rows on the page `number`, from 1, of a list with `total` rows."""

    rows: list[T]
    number: int
    total: int


def streamed_page[T](rows: Iterable[T], number: int, size: int, total: int | None) -> StreamedPage[T]:
    """A page of a list that is too long for memory; the last page if `number` is past the end.

    If the `total` is known, the rows after the page are not read.
    """
    page: list[T] = []
    reached = 1
    count = 0
    for row in rows:
        count += 1
        if len(page) < size:
            page.append(row)
        elif reached < number:
            page, reached = [row], reached + 1
        elif total is not None:
            return StreamedPage(page, reached, total)
    return StreamedPage(page, reached, count)


def page_of[T](
    rows: Sequence[T],
    query: Query,
    *,
    status: Callable[[T], str],
    orders: Mapping[str, Callable[[T], Any]],
    show: Callable[[T], object],
    later: Mapping[str, int] = MappingProxyType({}),
) -> ListPage:
    """One page of the rows that have the requested `status`, with the number of rows in each status.

    `sort` is a key of `orders`, with `-` in front for descending order; the default is the first key. A `page` past
    the end returns the last page, because lists shrink while they are shown. `later` counts, by status, further rows
    that sort after the page. Raises: BadRequest.
    """
    wanted, sort = query.text("status"), query.text("sort") or next(iter(orders))
    key = orders.get(sort.removeprefix("-"))
    if key is None:
        raise BadRequest(f"cannot sort by {sort!r}: use one of {', '.join(orders)}")
    chosen = [row for row in rows if status(row) == wanted] if wanted else list(rows)
    chosen.sort(key=key, reverse=sort.startswith("-"))
    total = len(chosen) + (later.get(wanted, 0) if wanted else sum(later.values()))
    pages = max(-(-total // PAGE_SIZE), 1)
    page = min(page_number(query), pages)
    return {
        "Items": [show(row) for row in chosen[(page - 1) * PAGE_SIZE : page * PAGE_SIZE]],
        "Total": total,
        "Page": page,
        "Pages": pages,
        "Statuses": Counter(map(status, rows)) + Counter(later),
    }
