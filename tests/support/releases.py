"""The real previous release, from this repository's history."""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def previous_commit():
    """The last release in the table of feature levels."""
    page = (ROOT / "docs/upgrades.md").read_text("utf-8")
    return re.findall(r"^\| \d+ \| [\d.]+ \| (\w+) \|$", page, re.MULTILINE)[-1]


def extract_commit(commit, directory, *paths):
    """Write the commit's files, or those below `paths`. Skips the test in a checkout without that commit."""
    probe = ["git", "cat-file", "-e", commit]
    if not shutil.which("git") or subprocess.run(probe, cwd=ROOT, capture_output=True).returncode:
        pytest.skip(f"this checkout lacks the history back to {commit}: use a full clone")
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT)
    Path(directory).mkdir(exist_ok=True)
    subprocess.run(["tar", "-x"], input=archive, cwd=directory, check=True)


def build_previous_wheel(directory, commit=None):
    with tempfile.TemporaryDirectory() as source:
        extract_commit(commit or previous_commit(), source)
        build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory]
        subprocess.run(build, cwd=source, check=True, capture_output=True)
