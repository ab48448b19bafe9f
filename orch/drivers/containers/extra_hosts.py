"""The entries of a container's `extra_hosts`. Job files are checked with this module, so it loads no model."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

GATEWAY: Final = "host-gateway"
"""Stands for the address of the bridge."""


def hosts_line(entry: str, gateway: str) -> str:
    """An entry as a line of the hosts file. `gateway` is empty without a bridge. Raises: ValueError."""
    name, separator, address = entry.partition("=" if "=" in entry else ":")
    if not separator:  # already in the file's own form
        address, _, name = entry.strip().replace("\t", " ").partition(" ")
    if address == GATEWAY and not gateway:
        raise ValueError(f'"extra_hosts" has "{entry}", but only a bridge network has a {GATEWAY}: write an IP address')
    try:
        found = ip_address((gateway if address == GATEWAY else address).strip("[] "))
    except ValueError:
        found = None
    if found is None or not name.strip():
        raise ValueError(f'"extra_hosts" has "{entry}", which is not a name with an IP address: write NAME:ADDRESS')
    return f"{found} {name}"
