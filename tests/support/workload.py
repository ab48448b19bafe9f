"""The jobs of the throughput benchmarks, as API JSON that both orch and Nomad accept."""

from __future__ import annotations

from random import Random
from typing import Any, Final

from orch.model.values import MINUTE

Json = dict[str, Any]

TASKS: Final = ("main", "proxy", "logs")
PORTS: Final = ("http", "metrics")
HEALTHY_AFTER: Final = 4 * MINUTE
"""Longer than a run, so that the deployments of one case do not finish during a later case."""


def identical_job(job_id: str, count: int) -> Json:
    """A service job of one small task. Such jobs differ only in their IDs."""
    return _job(job_id, {"Count": count, "Tasks": [_task("main", cpu=100, memory=128, seconds=3600)]})


def similar_job(job_id: str, count: int, seed: int) -> Json:
    """A batch job of a sweep. Such jobs differ only in their IDs, arguments, environment and metadata."""
    task = _task("main", cpu=100, memory=128, seconds=3600 + seed) | {"Env": {"SEED": str(seed)}}
    group = {"Name": "g", "Count": count, "EphemeralDisk": {"SizeMB": 10}, "Tasks": [task]}
    job = {"ID": job_id, "Name": job_id, "Type": "batch", "Datacenters": ["*"], "TaskGroups": [group]}
    return job | {"Meta": {"seed": str(seed)}}


def parameterized_job(job_id: str, count: int) -> Json:
    """The job of `similar_job`, for dispatches that each bring their `seed`."""
    return similar_job(job_id, count, 0) | {"ParameterizedJob": {"MetaRequired": ["seed"]}}


def mixed_job(job_id: str, count: int, seed: int) -> Json:
    """A service job that differs from every other job in resources, arguments and environment.

    Half of the jobs have one or two sidecar tasks, 60 % have dynamic ports and a service, 40 % a regular expression
    constraint, 30 % a spread, and 20 % `distinct_hosts`.
    """
    rng = Random(seed)
    names = TASKS[: 1 + rng.choice((0, 0, 1, 2))]
    group: Json = {"Count": count, "Tasks": [_mixed_task(name, job_id, rng) for name in names], "Constraints": []}
    if rng.random() < 0.6:
        group["Networks"] = [{"DynamicPorts": [{"Label": label} for label in PORTS[: rng.randint(1, 2)]]}]
        group["Services"] = [{"Name": job_id, "Provider": "nomad", "PortLabel": PORTS[0]}]
    if rng.random() < 0.4:
        classes = f"-[0-{rng.randint(1, 4)}]"
        group["Constraints"].append({"LTarget": "${node.class}", "Operand": "regexp", "RTarget": classes})
    if rng.random() < 0.2:
        group["Constraints"].append({"Operand": "distinct_hosts", "RTarget": "true"})
    if rng.random() < 0.3:
        group["Spreads"] = [{"Attribute": "${node.datacenter}", "Weight": 50}]
    return _job(job_id, group)


def _mixed_task(name: str, job_id: str, rng: Random) -> Json:
    task = _task(name, cpu=rng.randint(50, 399), memory=rng.randint(64, 699), seconds=rng.randint(3600, 99_999))
    environment = {f"SETTING_{number}": f"{job_id}-{rng.getrandbits(64):x}" for number in range(rng.randint(0, 7))}
    return task | {"Env": environment}


def _task(name: str, *, cpu: int, memory: int, seconds: int) -> Json:
    return {
        "Name": name,
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sleep", "args": [str(seconds)]},
        "Resources": {"CPU": cpu, "MemoryMB": memory},
        "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
    }


def _job(job_id: str, group: Json) -> Json:
    group = {"Name": "g", "EphemeralDisk": {"SizeMB": 10}, "Update": {"MinHealthyTime": HEALTHY_AFTER}, **group}
    return {"ID": job_id, "Name": job_id, "Type": "service", "Datacenters": ["*"], "TaskGroups": [group]}
