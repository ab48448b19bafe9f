"""Host calls and their results travel between this release and the previous release, in both directions."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.releases import ROOT, extract_commit, previous_commit

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("previous", ["caller", "host"])
def test_each_end_loads_what_the_other_end_pickled(previous, tmp_path):
    extract_commit(previous_commit(), tmp_path, "orch")
    caller, host = (tmp_path, ROOT) if previous == "caller" else (ROOT, tmp_path)
    command = [sys.executable, Path(__file__).with_name("host_call_ends.py"), host]
    done = subprocess.run(command, env={**os.environ, "PYTHONPATH": str(caller)}, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, ""), f"see UPGRADE of orch/formats/module_names.py\n{done.stderr}"
