"""Settings and Ray heads for tests of a host's agent."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from orch.cluster.agent.election import Head
from orch.cluster.agent.settings import AgentSettings, agent_settings
from orch.config.files import load
from tests.support.ports import free_port

SERVER = "server { enabled = true }"


def settings_of(directory: Path, text: str = SERVER, *, ray: str = 'temp_dir = "/nonexistent/ray"') -> AgentSettings:
    if not (directory / "token").exists():
        (directory / "token").write_text("t" * 32)
    path = directory / "agent.hcl"
    path.write_text(
        f'data_dir = "{directory}/data"\nbind_addr = "127.0.0.1"\nports {{ serf = {free_port()} }}\n'
        f'ray {{\ntoken_file = "{directory}/token"\nport = {free_port()}\n{ray}\n}}\n{text}\n'
    )
    return replace(agent_settings(load([str(path)]).host, (str(path),)), ray_dir=directory / "ray")


OLD = Head(term=1, host="a", run="1", address="a:1")
NEW = Head(term=2, host="b", run="2", address="b:1")
