"""Which file names `orch run` takes for a script."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path


def test_the_case_of_the_suffix_does_not_matter(tmp_path: Path) -> None:
    program = Path(sys.executable).with_name("orch")
    errors = []
    for name in ("train.py", "train.PY"):
        (tmp_path / name).touch()
        command = [program, "run", "-address=http://127.0.0.1:1", "-memory", "200MiB", name]
        errors.append(subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stderr)
    assert "no server responds" in errors[1]
    assert errors[0] == errors[1]
