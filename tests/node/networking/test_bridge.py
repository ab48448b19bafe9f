"""Connections across a real bridge, on a host that is a network namespace of the test."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.node.networking import bridge_scenarios

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        sys.platform != "linux" or os.geteuid() != 0 or not shutil.which("iptables"),
        reason="root and iptables are needed",
    ),
]


@pytest.mark.parametrize("scenario", bridge_scenarios.SCENARIOS)
def test_on_a_bridge(scenario, tmp_path):
    script = 'mkdir -p /run/netns && mount -t tmpfs none /run/netns && exec "$@"'
    host = ["unshare", "--net", "--mount", "sh", "-c", script, "sh"]
    command = [*host, sys.executable, "-m", bridge_scenarios.__name__, scenario, tmp_path]
    done = subprocess.run(command, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
