"""Removes secrets from orch's own messages. The node and the processes of a run apply this one rule."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator

REDACTED = "<redacted>"
MIN_LENGTH = 5
"""Shorter values ("1", "true", a port) occur in any message by coincidence."""
MAX_VALUES = 4096
"""Rotating secrets would grow the set without bound, so the oldest values are dropped."""
_URL_PASSWORD = r"(://[^/\s:@]*:)[^/\s]+@"
_URL_CREDENTIALS = r"(?i:https?)://([^/\s]+)@|://[^/\s:@]*:([^/\s]+)@|\?(?<=\S\?)([^\s#=]+=[^\s#]*)"
"""The login of an HTTP URL, where a token can be the user; the password of any other URL; a query, which can sign."""


class Secrets:
    """Secret values, which no message may show."""

    def __init__(self) -> None:
        self._values: tuple[str, ...] = ()

    def add(self, values: Iterable[str]) -> None:
        """Redact these values from now on, also line by line and in their quoted forms."""
        forms = [form for value in values for form in _forms(value) if len(form) >= MIN_LENGTH]
        self._values = tuple(dict.fromkeys((*forms, *self._values)))[: max(MAX_VALUES, len(forms))]

    def text(self, text: str) -> str:
        """The text without known secrets and without passwords in URLs, in a form that can be encoded."""
        for value in sorted((value for value in self._values if value in text), key=len, reverse=True):
            text = text.replace(value, REDACTED)
        if not text.isascii():  # a file name that is not UTF-8 would fail the report of all the node's allocations
            text = text.encode(errors="backslashreplace").decode()
        return re.sub(_URL_PASSWORD, rf"\1{REDACTED}@", text) if "://" in text else text


OF_RUN = Secrets()
"""Those of this process's run. A worker reports to the servers itself, so the node cannot redact its outcomes."""


def url_credentials(text: str) -> list[str]:
    """The parts of the text's URLs that can grant access."""
    return ["".join(groups) for groups in re.findall(_URL_CREDENTIALS, text)]


def without_url_credentials(text: str) -> str:
    """For a requirement, or a message that names one."""

    def redact(found: re.Match[str]) -> str:
        start, end = found.span(found.lastindex or 0)
        return text[found.start() : start] + REDACTED + text[end : found.end()]

    return re.sub(_URL_CREDENTIALS, redact, text)


def _forms(value: str) -> Iterator[str]:
    """The spellings in which an error message may quote a value."""
    from urllib.parse import quote, quote_plus  # a slow import, which a run without secrets is spared

    for part in dict.fromkeys((value, *(line.strip() for line in value.splitlines()))):
        yield part
        yield repr(part)[1:-1]
        yield json.dumps(part)[1:-1]
        yield quote(part, errors="replace")
        yield quote_plus(part, errors="replace")
