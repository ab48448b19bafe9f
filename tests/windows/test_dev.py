"""`orch dev` with the Ray of Windows. On a busy machine wine is too slow for Ray's fixed start-up timeouts."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.windows.wine import PYTHON, Wine, console, windows_path

pytestmark = pytest.mark.extended

ADDRESS = {"NOMAD_ADDR": "http://127.0.0.1:4656"}


def test_dev_runs_a_job_and_stops_on_ctrl_c(wine: Wine, tmp_path: Path) -> None:
    config = {"command": windows_path(PYTHON / "python.exe"), "args": ["-c", "import sys; print(sys.platform)"]}
    group = {"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": config}]}
    (tmp_path / "job.json").write_text(json.dumps({"Job": {"ID": "hello", "Type": "batch", "TaskGroups": [group]}}))
    with console(wine, "dev", "-temporary", "-http-port", "4656") as opened:
        opened.shows("Ctrl-C")
        assert b"win32" in wine.orch("job", "run", "-wait", "-logs", "job.json", cwd=tmp_path, env=ADDRESS)
        opened.type("\x03")
        opened.shows("stopping")
        assert opened.exit_code() == 0
