"""Lets `orch up`, `orch down` and `orch doctor` find the Ray of the agent on their host."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final

ENVIRONMENT_FILE: Final = "ray.env"
"""In the data directory while the agent runs Ray. A shell can source it; it names the token's file, not the token."""


def agent_environment(data_dir: str) -> dict[str, str]:
    """The variables that join the Ray of the agent with this data directory; empty if no agent runs Ray."""
    try:
        words = shlex.split((Path(data_dir) / ENVIRONMENT_FILE).read_text())
    except OSError, ValueError:
        return {}
    return dict(word.split("=", 1) for word in words if "=" in word)
