"""The workload. Each task has a command for a real host, and describes that command to a hollow host in its meta."""

from __future__ import annotations

import random
from typing import Any, Final

from benchmarks.support import job
from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender
from orch.core.run_data.manifest import Entry, Manifest
from orch.model.run_data.stored import INPUT_NAME
from orch.model.values import DEFAULT_NAMESPACE
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.transfers import OUTAGE_SECONDS, open_store

SECONDS_KEY: Final = "seconds"
LOG_KEY: Final = "log_bytes"
READS_KEY: Final = "reads_service"
FOREVER: Final = 86_400
LOG_BYTES: Final = 4096
BATCH_SECONDS: Final = 5
BACKEND: Final = "backend"
"""The service that the template on every host reads."""
TEMPLATE: Final = '{{ range nomadService "backend" }}{{ .Address }}:{{ .Port }}\n{{ end }}'
OVER_HALF_A_HOST_MB: Final = 5000

Document = dict[str, Any]


def _job(job_id: str, pool: str, kind: str, count: int, seconds: int, log_bytes: int = 0) -> Document:
    document = job(job_id, count=count, kind=kind, NodePool=pool)
    group = document["TaskGroups"][0]
    output = f"head -c {log_bytes // 4 * 3} /dev/urandom | base64 -w0"
    group["Tasks"][0]["Config"] = {"command": "/bin/sh", "args": ["-c", f"{output}; exec sleep {seconds}"]}
    group["Tasks"][0]["Meta"] = {SECONDS_KEY: str(seconds), LOG_KEY: str(log_bytes)}
    if kind != "batch":
        group["Update"] = {"MaxParallel": 0}  # no deployment, whose pace would be measured instead
    return document


def _task(document: Document) -> Document:
    task: Document = document["TaskGroups"][0]["Tasks"][0]
    return task


def batch(job_id: str, pool: str, count: int) -> Document:
    """Short tasks with incompressible logs. A host has room for one such task."""
    document = _job(job_id, pool, "batch", count, BATCH_SECONDS, LOG_BYTES)
    _task(document)["Resources"]["MemoryMB"] = OVER_HALF_A_HOST_MB
    return document


def service(job_id: str, pool: str, count: int) -> Document:
    """Tasks that keep running, on different hosts."""
    document = _job(job_id, pool, "service", count, FOREVER)
    document["Constraints"] = [{"Operand": "distinct_hosts", "RTarget": "true"}]
    return document


def backend(pool: str) -> Document:
    """One instance of `BACKEND`."""
    document = service(f"{BACKEND}-{pool[0]}", pool, 1)
    _task(document)["Services"] = [{"Name": BACKEND, "Provider": "nomad"}]
    return document


def system(pool: str) -> Document:
    """A task on every host."""
    return _job(f"system-{pool[0]}", pool, "system", 1, FOREVER)


def templates(pool: str) -> Document:
    """A task on every host, with a template that reads `BACKEND`."""
    document = _job(f"templates-{pool[0]}", pool, "system", 1, FOREVER)
    _task(document)["Templates"] = [{"EmbeddedTmpl": TEMPLATE, "DestPath": "local/backends", "ChangeMode": "noop"}]
    _task(document)["Meta"][READS_KEY] = BACKEND
    return document


def gang(job_id: str, pool: str, members: int, seconds: int) -> Document:
    """A gang with one member on each of its hosts. `upload` must store its input first."""
    document = _job(job_id, pool, "batch", 1, seconds, LOG_BYTES)
    document["Orch"] = {"Nodes": members, "Run": {"Script": {}}}
    return document


def upload(client: Client, job_id: str, size: int) -> None:
    """Store one incompressible file as a job's input."""
    with open_store(client, (DEFAULT_NAMESPACE, job_id), OUTAGE_SECONDS) as remote, Sender(remote) as sender:
        packer = Packer(sender)
        packer.add_file(Entry(b"local/data", size=size), random.randbytes)
        remote.commit(sender.finish(Manifest.plain(packer.entries()), "input", INPUT_NAME))
