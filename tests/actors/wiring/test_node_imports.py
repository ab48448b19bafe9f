"""A node agent starts on every host, so the agent does not load what only servers and schedulers use."""

import subprocess
import sys


def test_a_node_agent_starts_without_numpy():
    code = "import sys, orch.actors.wiring.node, orch.actors.wiring.memory; print('numpy' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "False"
