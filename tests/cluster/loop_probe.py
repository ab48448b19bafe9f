"""For each line of input, prints the bytes that each server's event loop has moved since the previous line."""

import json
import sys
from pathlib import Path

import ray

from orch import cluster
from orch.actors import supervisor

ROOT = str(Path(__file__).parents[2])


def take_counts(shell):
    """Runs in the server's process."""
    if not hasattr(shell, "counter"):
        import pytest

        sys.path.append(ROOT)
        from tests.support.loop_bytes import LoopBytes

        shell.counter = LoopBytes(shell._receiver.run_data._workers._loop, pytest.MonkeyPatch())
    counts = dict(shell.counter.on_loop)
    shell.counter.on_loop.clear()
    return counts


if __name__ == "__main__":
    cluster.connect(sys.argv[1])
    servers = [ray.get_actor(f"orch-{name}") for name in supervisor.actor_names() if name.startswith("server-")]
    for _ in sys.stdin:
        print(json.dumps(ray.get([server.__ray_call__.remote(take_counts) for server in servers])), flush=True)
