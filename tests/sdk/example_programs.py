"""Runs the Python programs of `examples/`."""

from __future__ import annotations

import os
import subprocess
import sys

from tests.support.paths import ROOT


def output(running, *arguments):
    environment = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    done = subprocess.run(
        [sys.executable, *arguments], env=environment, cwd=ROOT, capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()
