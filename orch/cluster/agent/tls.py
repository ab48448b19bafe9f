"""Whether an agent's Ray has TLS. The host that starts a head decides, and all hosts that join that head follow.

An agent of orch 0.6.0 cannot join such a head, so a cluster gets TLS with its first head at `TLS_LEVEL`.
"""

from __future__ import annotations

import os

from orch.cluster.agent.election import Head
from orch.cluster.agent.settings import AgentSettings
from orch.common.platform import derived_certificates as derived
from orch.common.storage.level_file import is_below
from orch.model.levels import TLS_LEVEL


def allows_tls(settings: AgentSettings) -> bool:
    """Whether this server host agrees to a new head with derived certificates."""
    if not settings.is_server or derived.is_operators_choice(os.environ):
        return False
    return not is_below(settings.data_dir / f"server-{settings.name}", TLS_LEVEL)


def tls_environment(settings: AgentSettings, head: Head) -> dict[str, str]:
    """Ray's TLS variables for joining a head. Raises: OSError."""
    if head.has_tls:
        return derived.tls_variables(settings.token, settings.ray_dir, [settings.ip])
    if derived.is_operators_choice(os.environ):
        return {name: os.environ[name] for name in derived.VARIABLES if name in os.environ}
    return {derived.SWITCH: "0"}
