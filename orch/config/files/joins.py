"""Splits Nomad's `retry_join` list, which mixes two kinds of addresses.

`orch agent` joins the hosts of its own region on the serf port. Other regions are joined on the port of their HTTP API.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from orch.config.files.layers import SERVER_OPTION, Layer, Setting

JOIN: Final = "join"
RETRY_JOIN: Final = f"{SERVER_OPTION}retry_join"


def unsupported_join(entry: str) -> str:
    """Why orch cannot use one of Nomad's forms of discovery; empty for any other entry. The text omits credentials."""
    if found := re.search(r"(?:^|\s)(provider=[\w\"-]*|exec=)", entry):
        form = "addresses from a command" if found[1] == "exec=" else "cloud auto-join"
        return f"cannot join '{found[1]} ...': orch does not implement {form}; list the servers' addresses or DNS names"
    return ""


def with_region_joins(layer: Layer, *, has_agent: bool = True) -> dict[str, Setting]:
    """The layer with the API addresses moved from the agent's join list to the server option `retry_join`.

    A URL, or an address with the API's port, is an API address. Without an agent, so is an address with any other port
    that Nomad does not use between its own agents.
    """
    values = dict(layer)
    if JOIN not in values:
        return values
    listed = values.pop(JOIN)
    is_api = _api_test(layer, has_agent=has_agent)
    entries = listed.value.split(",")
    if hosts := [one for one in entries if not is_api(one)]:
        values[JOIN] = Setting(value=",".join(hosts), source=listed.source)
    if regions := [one for one in entries if is_api(one)]:
        earlier = [values[RETRY_JOIN].value] if RETRY_JOIN in values else []
        values[RETRY_JOIN] = Setting(value=",".join((*earlier, *regions)), source=listed.source)
    return values


def _api_test(layer: Layer, *, has_agent: bool) -> Callable[[str], bool]:
    serf = {layer["serf_port"].value} if "serf_port" in layer else set()
    api = {"4646", layer["http_port"].value} if "http_port" in layer else {"4646"}

    def is_api(entry: str) -> bool:
        if entry.startswith(("http://", "https://")):
            return True
        host, _, port = entry.rpartition(":")
        if not host or not port.isdecimal() or (":" in host and not host.endswith("]")) or port in serf:
            return False
        return port in api or (not has_agent and port not in ("4647", "4648"))

    return is_api
