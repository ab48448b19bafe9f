"""The targets of `benchmarks.serving` that do not depend on the machine's speed."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.mark.parametrize(("subject", "targets"), [("memory", 2), ("faults", 5)])
def test_the_targets_are_met(subject, targets):
    command = [sys.executable, "-m", "benchmarks.serving", "--only", subject]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout)
    verdicts = [json.loads(line)["config"].get("verdict") for line in done.stdout.splitlines()]
    assert (done.returncode, verdicts.count("met")) == (0, targets)
