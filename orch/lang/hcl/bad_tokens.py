"""Reports characters that are invalid in HCL, before parsing. Repeated errors are limited."""

from __future__ import annotations

from typing import Final

from orch.lang.hcl import tokens as t
from orch.lang.hcl.diagnostics import Diagnostics, Range

INVALID: Final = "Invalid character"
SPLIT_STRING: Final = "Invalid multi-line string"
_BITWISE: Final = "Bitwise operators are not supported."

_MESSAGES: Final[dict[str, tuple[str, str, str, int]]] = {
    # kind: (group that is counted together, summary, detail, maximum reports)
    "&": ("bitwise", "Unsupported operator", f'{_BITWISE} Did you mean boolean AND ("&&")?', 4),
    "|": ("bitwise", "Unsupported operator", f'{_BITWISE} Did you mean boolean OR ("||")?', 4),
    "~": ("bitwise", "Unsupported operator", f'{_BITWISE} Did you mean boolean NOT ("!")?', 4),
    "^": ("bitwise", "Unsupported operator", _BITWISE, 4),
    ";": (
        ";",
        INVALID,
        'The ";" character is not valid. Use newlines to separate arguments and blocks, and commas to separate items '
        "in collection values.",
        1,
    ),
    t.BAD_UTF8: (
        "UTF-8",
        "Invalid character encoding",
        "All input files must be UTF-8 encoded. Ensure that UTF-8 encoding is selected in your editor.",
        1,
    ),
    t.QUOTED_NEWLINE: (
        "newline",
        SPLIT_STRING,
        "Quoted strings may not be split over multiple lines. To produce a multi-line string, either use the \\n "
        'escape to represent a newline character or use the "heredoc" multi-line template syntax.',
        1_000,
    ),
}
_QUOTES: Final = {
    "`": 'The "`" character is not valid. To create a multi-line string, use the "heredoc" syntax, like "<<EOT".',
    "'": 'Single quotes are not valid. Use double quotes (") to enclose strings.',
}
_CURLY: Final = (
    '"Curly quotes" are not valid here. These can sometimes be inadvertently introduced when sharing code via '
    'documents or discussion forums. It might help to replace the character with a "straight quote".'
)
_BAD_KINDS: Final = frozenset({*_MESSAGES, *_QUOTES, t.INVALID})
_MAXINVALID: Final = 1_000


def report_bad_tokens(tokens: t.Tokens, *, into: Diagnostics) -> None:
    """Report every token that cannot be part of the language."""
    if _BAD_KINDS.isdisjoint(tokens.kinds):
        return
    told: dict[str, int] = {}
    for at, kind in enumerate(tokens.kinds):
        if kind not in _BAD_KINDS:
            continue
        where = Range(tokens.source, tokens.firsts[at], tokens.lasts[at])
        if kind in _MESSAGES:
            group, summary, detail, limit = _MESSAGES[kind]
            if told.setdefault(group, 0) < limit:
                into.error(summary, detail, where)
                told[group] += 1
        elif kind in _QUOTES:
            count = told.setdefault(kind, 0)
            if count % 2 == 0:  # the opening quote only
                into.error(INVALID, _QUOTES[kind], where)
            told[kind] = min(count + 1, 3)
        elif told.setdefault(kind, 0) < _MAXINVALID:
            told[kind] += 1
            into.error(
                INVALID, _CURLY if where.text in "“”" else "This character is not used within the language.", where
            )
