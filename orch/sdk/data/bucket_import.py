"""Submits the run of an import, and follows that run to its end."""

from __future__ import annotations

import hashlib
import json
import logging
import math
import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.integrations import buckets
from orch.model.errors import DataLost, Forbidden, NotFound, OrchError
from orch.model.spec.python.run_settings import ProgramSettings
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.connection import Connection
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.imports import copier, copy_objects, listing, progress
from orch.sdk.launch.imports.source import location_of, secrets_of
from orch.sdk.runs import run_command
from orch.task import proxy_access

log: Final = logging.getLogger("orch.sdk")

OUTPUT: Final = progress.FILES
_PROGRAM: Final = (copy_objects, copier, listing, progress, buckets, proxy_access)


def submit_import(client: Client, url: str, *, publish_as: str, anonymous: bool, disk: int | str | None) -> JobHandle:
    """Start the run, which continues the last import of the URL if that has not succeeded.

    Without a name to `publish_as`, the files are the run's output. Raises: OrchError.
    """
    location = location_of(url, os.environ)
    source = f"{location.endpoint} {location.url}"
    name = f"import-{hashlib.sha256(source.encode()).hexdigest()[:8]}"
    settings: ProgramSettings = {
        "cluster": Connection(client),
        "name": name,
        "profile": "none",
        "secrets": {} if anonymous else secrets_of(location.scheme, os.environ),
        "disk": disk,
        "checkpoint": progress.CHECKPOINT,
    }
    if publish_as:
        settings["publish"] = [f"{publish_as}:{OUTPUT}"]
    else:
        settings["outputs"] = [OUTPUT]
    with tempfile.TemporaryDirectory() as directory:
        settings["working_dir"] = directory
        _copy_program(Path(directory))
        command = ("python", "-m", copy_objects.__name__, json.dumps(location))
        if earlier := _unfinished_import(client, name):
            # The earlier run only saves downloads, so the import restarts if that run's files are unavailable.
            with suppress(NotFound, Forbidden, DataLost):
                resuming: ProgramSettings = {**settings, "resume": earlier}
                return run_command(*command, **resuming)
        return run_command(*command, **settings)


def _copy_program(directory: Path) -> None:
    """Put the program's modules into empty packages, which hide the node's orch."""
    for module in _PROGRAM:
        *packages, name = module.__name__.split(".")
        package = directory
        for part in packages:
            package /= part
            package.mkdir(exist_ok=True)
            (package / "__init__.py").touch()
        Path(str(module.__file__)).copy(package / f"{name}.py")


def _unfinished_import(client: Client, name: str) -> str:
    """The ID of the newest run of this name, unless that run has succeeded. Raises: SystemFailure."""
    try:
        jobs = api.get_jobs(prefix=f"{name}-").send(client)
        if jobs:
            job_id = max(jobs, key=lambda job: job["CreateIndex"])["ID"]
        else:
            job_id = next((job["ID"] for job in api.get_history_jobs(prefix=f"{name}-").send(client)), "")
        if job_id and JobHandle(client, job_id).outcome()["Status"] != "complete":
            return job_id
    except NotFound, Forbidden:
        pass
    return ""


def follow_import(run: JobHandle) -> None:
    """Log the run's progress until the run has succeeded. Raises: OrchError, with the program's reason."""
    try:
        run.wait("running", math.inf)  # says why a run waits for a node
        for line in run.logs(follow=True):
            log.warning("%s", line)
        run.wait("complete", math.inf)
    except OrchError as error:
        reasons = [line for line in run.logs(stderr=True) if line.startswith(copy_objects.ERROR)]
        if not reasons:
            raise
        raise OrchError(f"{reasons[-1].removeprefix(copy_objects.ERROR)} (run {run.id})") from error
