"""What `down` asks of the actors before it ends them. Ray's calls are recorded."""

from types import SimpleNamespace

import pytest

from orch.actors import supervisor
from orch.cluster import shutdown
from orch.common.protocols import to_server
from orch.model.errors import Timeout

ACTORS = ("scheduler-1-1", "server-1", "server-2", "server-3", "node-a")
ERRORS = {"server-1": Timeout("no response")}


@pytest.mark.parametrize("stop_tasks", [False, True])
def test_ingresses_stop_only_with_the_tasks_and_before_their_servers(monkeypatch, stop_tasks):
    alive, calls, said = list(ACTORS), [], []

    def call_actor(name, method, *_, **__):
        calls.append((name, method, name in alive))
        if name in ERRORS:
            raise ERRORS[name]

    monkeypatch.setattr(supervisor, "actor_names", lambda: tuple(alive))
    monkeypatch.setattr(supervisor, "end_actor", alive.remove)
    monkeypatch.setattr(shutdown, "call_actor", call_actor)
    monkeypatch.setattr(shutdown, "Board", lambda: SimpleNamespace(withdraw=bool))
    for name in ("stop_tasks_of", "close_ledgers", "remove_stale"):
        monkeypatch.setattr(shutdown, name, lambda *_: "")

    assert shutdown.down(stop_tasks=stop_tasks, progress=said.append) == ACTORS
    assert alive == []
    assert calls == [(f"server-{number}", to_server.STOP_INGRESS, True) for number in (1, 2, 3) if stop_tasks]
    assert [line.split()[1] for line in said if "has an ingress" in line] == ["server-1"] * stop_tasks
