"""Caches the parsed form of short strings. Jobs can contain strings of megabytes, which must not stay in memory."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import Any, cast


def cache_short[Parser: Callable[..., Any]](entries: int, *, max_length: int = 256) -> Callable[[Parser], Parser]:
    """Like `lru_cache` for a function of a string and keyword options; a longer string is parsed at every call."""

    def decorate(parse: Parser) -> Parser:
        cached = lru_cache(entries)(parse)

        @wraps(parse)
        def parse_cached(text: str, **options: Any) -> Any:
            return (cached if len(text) <= max_length else parse)(text, **options)

        return cast(Parser, parse_cached)

    return decorate
