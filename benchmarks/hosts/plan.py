"""What the benchmark tells a generator at its start."""

from __future__ import annotations

from orch.model.record import Record


class Plan(Record):
    """`number` counts from 1 in each region. The generator takes orders on `port`."""

    number: int
    region_number: int
    hosts: int
    port: int
    join: tuple[tuple[str, int], ...]
    token_file: str
    namespace_index: int


def shares(total: int, parts: int) -> list[int]:
    """Split a number into parts that differ by at most 1."""
    return [total // parts + (part < total % parts) for part in range(parts)]
