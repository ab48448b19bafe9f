"""Submits the run of an import, and follows that run to its end."""

from __future__ import annotations

import json
import logging
import math
import os
import shutil
import tempfile
from typing import Final

from orch.model.errors import OrchError
from orch.model.spec.python.run_settings import ProgramSettings
from orch.sdk.client.sync_client import Client
from orch.sdk.connection import Connection
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.imports import copy_objects
from orch.sdk.launch.imports.source import location_of, secrets_of
from orch.sdk.runs import run_script

log: Final = logging.getLogger("orch.sdk")

OUTPUT: Final = copy_objects.DIRECTORY


def submit_import(client: Client, url: str, *, publish_as: str, anonymous: bool, disk: int | str | None) -> JobHandle:
    """Start the run. Without a name to `publish_as`, the files are the run's output. Raises: OrchError."""
    location = location_of(url, os.environ)
    settings: ProgramSettings = {
        "cluster": Connection(client),
        "name": "import",
        "secrets": {} if anonymous else secrets_of(location.scheme, os.environ),
        "disk": disk,
    }
    if publish_as:
        settings["publish"] = [f"{publish_as}:{OUTPUT}"]
    else:
        settings["outputs"] = [OUTPUT]
    with tempfile.TemporaryDirectory() as directory:
        settings["working_dir"] = directory
        return run_script(shutil.copy(copy_objects.__file__, directory), json.dumps(location), **settings)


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
