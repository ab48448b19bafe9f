"""Whether a driver keeps its tasks from the host's files. Nodes report each `Driver.is_isolated` as an attribute."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_ALWAYS_ISOLATED: Final = ("docker", "exec", "mock_driver", "podman", "qemu")
"""The built-in drivers that isolate on every node, for decisions that have no node at hand."""


def isolation_attribute(driver: str) -> str:
    """The name of the node attribute, whose value is `1` or `0`."""
    return f"driver.{driver}.isolated"


def is_isolated(driver: str, attributes: Mapping[str, str]) -> bool:
    """On the node with these attributes. A driver of which nothing is known counts as unisolated."""
    if (declared := attributes.get(isolation_attribute(driver))) is not None:
        return declared == "1"
    return driver in _ALWAYS_ISOLATED
