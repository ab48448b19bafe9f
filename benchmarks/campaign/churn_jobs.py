"""The jobs that change during the campaign, one kind for each failure mode."""

from __future__ import annotations

from typing import Any, Final

from orch.model.values import SECOND

NAMESPACE: Final = "churn"
KINDS: Final = ("service", "canary", "crash", "system", "batch", "web", "template", "periodic")
EVERY: Final = 20
"""Seconds between two launches of a periodic job."""

SCRIPTS: Final = {
    "crash": "sleep 5; exit 1",
    "batch": "sleep 3",
    "periodic": "sleep 2",
    "web": "echo $VERSION > local/index.html; exec busybox httpd -f -p $NOMAD_PORT_http -h local",
}
TYPES: Final = {"system": "system", "batch": "batch", "periodic": "batch"}


def variable_of(job_id: str) -> str:
    """Path of the variable that a job's template reads."""
    return f"nomad/jobs/{job_id}"


def document(kind: str, number: int, count: int) -> dict[str, Any]:
    """A job document of the given kind. Its tasks carry their version in the environment variable `VERSION`."""
    job_id = f"{kind}-{number}"
    group: dict[str, Any] = {"Name": "g", "Count": 1 if kind in ("system", "periodic") else count}
    group |= {"Tasks": [_task(kind, job_id)], "EphemeralDisk": {"SizeMB": 10}}
    if kind != "system":
        group["ReschedulePolicy"] = {"Unlimited": True, "Delay": 5 * SECOND, "DelayFunction": "constant"}
    if kind in ("batch", "periodic"):
        group["ReschedulePolicy"] |= {"Unlimited": False, "Attempts": 20, "Interval": 3600 * SECOND}
    if kind == "web":
        group["Networks"] = [{"DynamicPorts": [{"Label": "http"}]}]
        check = {"Type": "http", "Path": "/index.html", "Interval": SECOND, "Timeout": SECOND}
        group["Services"] = [{"Name": job_id, "Provider": "nomad", "PortLabel": "http", "Checks": [check]}]
    job = {"ID": job_id, "Namespace": NAMESPACE, "Type": TYPES.get(kind, "service"), "TaskGroups": [group]}
    if kind in ("service", "canary", "web", "template"):
        job["Update"] = {"MaxParallel": 2, "MinHealthyTime": SECOND // 5, "ProgressDeadline": 600 * SECOND}
    if kind == "system":
        job["Update"] = {"Stagger": SECOND}
    if kind == "canary":
        job["Update"] |= {"Canary": 1, "AutoPromote": True}
    if kind == "periodic":
        job["Periodic"] = {"Enabled": True, "SpecType": "cron", "Spec": f"*/{EVERY} * * * * * *"}
    return job


def _task(kind: str, job_id: str) -> dict[str, Any]:
    config: dict[str, Any] = {"command": "/bin/sh", "args": ["-c", SCRIPTS.get(kind, "exec sleep 100000")]}
    task = {
        "Name": "main",
        "Driver": "exec",
        "Config": config,
        "Env": {"VERSION": "0"},
        "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
        "KillTimeout": SECOND,
        "Resources": {"CPU": 20, "MemoryMB": 24},
        "RestartPolicy": {"Attempts": 10_000, "Interval": 3600 * SECOND, "Delay": SECOND // 2, "Mode": "delay"},
    }
    if kind == "template":
        text = f'{{{{ with nomadVar "{variable_of(job_id)}" }}}}{{{{ .value }}}}{{{{ end }}}}'
        task["Templates"] = [{"EmbeddedTmpl": text, "DestPath": "local/value", "ChangeMode": "noop"}]
    return task
