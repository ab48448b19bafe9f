"""Slurm's notations for times, sizes and signals. No I/O. Each function raises Unsupported."""

from __future__ import annotations

import math
import re
from typing import Final

from orch.task.slurm.options import Unsupported

_LINUX_SIGNALS: Final = {
    "1": "HUP", "2": "INT", "3": "QUIT", "10": "USR1", "12": "USR2", "14": "ALRM", "15": "TERM", "18": "CONT",
    "23": "URG", "24": "XCPU",
}  # fmt: skip
_MIB_PER_UNIT: Final = {"K": 1 / 1024, "": 1, "M": 1, "G": 1 << 10, "T": 1 << 20}
WARNING_SECONDS: Final = 60


def seconds_of(text: str) -> int:
    """A time limit, rounded up to minutes as in Slurm; 0 for no limit."""
    if text.upper() in ("INFINITE", "UNLIMITED", "-1"):
        return 0
    if not (found := re.fullmatch(r"(?:([0-9]{1,5})-)?([0-9]{1,8}(?::[0-9]{1,8}){0,2})", text)):
        raise Unsupported("expected minutes, MM:SS, HH:MM:SS, DAYS-HH, DAYS-HH:MM or DAYS-HH:MM:SS")
    parts = list(map(int, found[2].split(":")))
    units = (3600, 60, 1) if found[1] or len(parts) == 3 else (60, 1)
    seconds = int(found[1] or 0) * 86400 + sum(part * unit for part, unit in zip(parts, units, strict=False))
    return math.ceil(seconds / 60) * 60


def mib_of(text: str) -> int:
    """Slurm's units are binary, and a plain number is in MiB."""
    if not (found := re.fullmatch(r"([0-9]{1,12})(?:([KMGT])(?:I?B)?)?", text.upper())):
        raise Unsupported("expected a whole number with K, M, G or T, such as 16G")
    return math.ceil(int(found[1]) * _MIB_PER_UNIT[found[2] or ""])


def signal_of(text: str) -> tuple[str, int]:
    """The signal of `B:USR1@90`, and how many seconds before the time limit it comes."""
    found = re.fullmatch(r"(?:[RB]{1,2}:)?(?:SIG)?([A-Z0-9]+)(?:@([0-9]{1,5}))?", text.upper())
    name = _LINUX_SIGNALS.get(found[1], found[1]) if found else ""
    if not found or name not in _LINUX_SIGNALS.values():
        raise Unsupported(f"expected one of {', '.join(_LINUX_SIGNALS.values())} and its seconds, as in USR1@90")
    return f"SIG{name}", int(found[2] or WARNING_SECONDS)
