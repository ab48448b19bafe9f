"""Writes a project, and runs its program."""

from __future__ import annotations

import json
import os
import subprocess
import sys


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def output(running, directory, *arguments, env=None):
    """The JSON that a program prints."""
    environment = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    command = [sys.executable, *arguments]
    done = subprocess.run(
        command, cwd=directory, env=environment | (env or {}), capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)
