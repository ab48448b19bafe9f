"""Removes the progress of transfers from a command's output. On a busy machine, even a tiny transfer shows progress."""

import re

PROGRESS = r"[A-Z][\w' ]*: +\d+%(\|[# ]*\|)? [\d.]+[kMGT]?/[\d.]+[kMGT]? \[.*(B/s|s/B)\]"
"""A transfer's line, with the bar that a terminal gets or without."""
_LINE = re.compile(rf"^{PROGRESS}\n", re.MULTILINE)


def without_progress(text):
    return _LINE.sub("", text)


def next_message(stream):
    """The next line of a text or binary stream that shows no progress."""
    lines = (line if isinstance(line, str) else line.decode() for line in stream)
    return next(filter(without_progress, lines), "")
