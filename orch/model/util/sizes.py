"""Amounts of memory as people write them: `4GiB`, `512 MB`, `1.5G`."""

import re
from typing import Final

MIB: Final = 1 << 20
MHZ_PER_CPU: Final = 2000
"""The CPU share that counts as one CPU."""
_SIZE: Final = re.compile(r"\s*([0-9]{1,15}(?:\.[0-9]{1,15})?)\s*([kmgt])(i?)b?\s*", re.IGNORECASE | re.ASCII)


def parse_mib(text: str) -> int:
    """MiB, rounded up. `GiB` is binary and `GB` decimal. Raises: ValueError."""
    return -(-parse_bytes(text) // MIB)


def parse_bytes(text: str) -> int:
    """Bytes, rounded up. Raises: ValueError."""
    found = _SIZE.fullmatch(text)
    if found is None:
        raise ValueError(f'{text!r:.40} is not a size: write a positive number with a unit, such as "12GiB" or "500MB"')
    unit: int = (1024 if found[3] else 1000) ** ("kmgt".index(found[2].lower()) + 1)
    whole, _, decimals = found[1].partition(".")
    scale: int = 10 ** len(decimals)  # exact, unlike a float
    return -(-int(whole + decimals) * unit // scale)


def describe_mib(mib: int) -> str:
    """For example `300 MiB` or `1.5 GiB`."""
    return f"{round(mib / 1024, 1):g} GiB" if mib >= 1024 else f"{mib} MiB"


def plural(count: int, noun: str) -> str:
    """The noun that follows this count."""
    return noun if count == 1 else f"{noun}s"
