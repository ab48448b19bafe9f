"""The other Pythons of a node, which a run may ask for instead of the agent's own."""

from __future__ import annotations

import glob
import logging
import re
import subprocess
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from orch.common.limits.deadlines import PathHangs, within_deadline

log: Final = logging.getLogger("orch.drivers")
PROBE_SECONDS: Final = 10
_NAME: Final = re.compile(r"python(3(\.\d+)?)?")


def find_interpreters(patterns: Iterable[str]) -> dict[str, Path]:
    """The interpreters that these paths or globs name, by version. The first of a version counts."""
    named: list[Path] = []
    for pattern in patterns:
        try:
            named += within_deadline(pattern, partial(_matching, pattern))
        except PathHangs as error:
            log.error("these interpreters are not offered until the agent restarts: %s", error)
    interpreters: dict[str, Path] = {}
    for path in dict.fromkeys(named):
        if version := _version(path):
            interpreters.setdefault(version, path)
    return interpreters


def _matching(pattern: str) -> list[Path]:
    paths = map(Path, sorted(glob.glob(pattern)))  # noqa: PTH207 (absolute)
    return [path.resolve() for path in paths if _NAME.fullmatch(path.name)]


def prefix_of(interpreter: Path) -> Path:
    return interpreter.parent.parent


def _version(interpreter: Path) -> str:
    """Empty unless the prefix has the standard library: tasks see the prefix, which must not be just any directory."""
    if not any(prefix_of(interpreter).glob("lib*/python3*/os.py")):
        return ""
    try:
        done = subprocess.run([interpreter, "-V"], capture_output=True, timeout=PROBE_SECONDS, check=False)
    except OSError, subprocess.TimeoutExpired:
        return ""
    version = re.match(rb"Python (3\.\d+\.\d+)", done.stdout)
    return version[1].decode() if version else ""
