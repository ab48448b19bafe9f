"""The `ray` command without Ray's Python daemons, so that dozens of raylets fit on two cores."""

from __future__ import annotations

from contextlib import ExitStack

from ray.scripts.scripts import main

from orch.agent.ray_daemons import LogForwarder, fewer_daemons

if __name__ == "__main__":
    logs = LogForwarder()
    logs.stop()  # all raylets of a machine share one log directory, which the head already forwards
    with ExitStack() as ports, fewer_daemons(logs, ports):
        main()
