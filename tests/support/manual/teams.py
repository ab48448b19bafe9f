"""Follows the teams guide on fresh hosts."""

from __future__ import annotations

from tests.support.fresh_hosts import Hosts
from tests.support.manual.examples import example


def follow(hosts: Hosts, *markers: str) -> str:
    """Run the guide's code blocks that have these markers, and return their output."""
    lines = [line for marker in markers for line in example("teams.md", marker).splitlines()]
    return "".join(hosts.run(*line.split("$ ", 1)) for line in lines)
