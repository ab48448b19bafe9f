"""`orch up` and `orch down` on a Ray that is already running, for every platform."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.wait import wait_until

TASK = """
import os, pathlib, time
print("pid", os.getpid(), flush=True)
try:
    for _ in range(3000):
        pathlib.Path("local/ping").unlink(missing_ok=True)
        time.sleep(0.2)
finally:
    print("bye", flush=True)
"""


def check_up_and_down(orch: Callable[..., str], python: str, work: Path, data: Path, *flags: str) -> None:
    """`orch` runs a command in `work` and checks that it succeeds. `data` is the cluster's data directory."""
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": python, "args": ["-S", "-c", TASK]},
        "KillSignal": "SIGINT",
        "KillTimeout": 30 * 10**9,
    }
    job = {"ID": "web", "Update": {"MaxParallel": 0}, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    (work / "web.json").write_text(json.dumps({"Job": job}))

    def output() -> list[str]:
        return [word for log in data.glob("node-*/alloc/*/alloc/logs/t.stdout.0") for word in log.read_text().split()]

    def allocations() -> Any:
        return json.loads(orch("job", "allocs", "-json", "web"))

    # A busy test machine must not cost the node its allocations.
    assert "1 server(s), 1 node(s)" in orch("up", "-raw-exec", "-server-option=heartbeat_grace=10m", *flags)
    orch("job", "run", "-detach", "web.json")
    wait_until(lambda: len(output()) == 2, "the task to start")
    started = output()
    assert "web" in orch("status")

    assert "stopped 4 actor(s)" in orch("down")
    (ping,) = (local / "ping" for local in data.glob("node-*/alloc/*/t/local"))
    ping.touch()
    wait_until(lambda: not ping.exists(), "the task to show that it still runs")

    assert "raw_exec: on" in orch("up")
    (alloc,) = allocations()
    assert orch("alloc", "exec", "-i=false", alloc["ID"], python, "-S", "-c", "print('adopted')").split() == ["adopted"]
    assert orch("alloc", "logs", alloc["ID"]).split() == started
    assert [(one["ClientStatus"], one["TaskStates"]["t"]["Restarts"]) for one in allocations()] == [("running", 0)]

    assert "stopped 4 actor(s)" in orch("down", "-stop-tasks")
    assert output() == [*started, "bye"]
