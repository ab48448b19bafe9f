"""Batch jobs that run a shell script once."""

from __future__ import annotations

import orch

TIMEOUT = 120
ONCE = {"restart": {"attempts": 0, "mode": "fail"}, "reschedule": {"attempts": 0, "unlimited": False}}


def batch_job(name, script, *, count=1, cpu=50, task=None, **settings):
    main = orch.Task("t", orch.raw_exec("/bin/sh", "-c", script), cpu=cpu, memory=32, **(task or {}))
    return orch.Job(name, orch.Group("g", main, count=count, **ONCE), type="batch", **settings)


def until_exists(path):
    return f"until [ -e {path} ]; do sleep 0.05; done"
