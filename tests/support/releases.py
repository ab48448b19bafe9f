"""The real previous release, from this repository's history."""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def previous_commit():
    """The last release in the table of format versions."""
    return re.findall(r"^\| \d+ \| (\w+) \(release ", (ROOT / "CONTRIBUTING.md").read_text("utf-8"), re.MULTILINE)[-1]


def build_previous_wheel(directory):
    commit = previous_commit()
    if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True).returncode:
        pytest.skip(f"this checkout lacks the history back to {commit}: use a full clone")
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    with tempfile.TemporaryDirectory() as source:
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory]
        subprocess.run(build, cwd=source, check=True, capture_output=True)
