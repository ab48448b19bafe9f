"""Warns about MLflow stores that have moved between a caller and a run.

A store records where each experiment keeps its artifacts, as an absolute path. Rewriting the paths in a download would
break the next run that uploads the store.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import unquote

from .environment import MLFLOW_DATABASE as DATABASE
from .environment import MLFLOW_FILE_STORE as FILE_STORE

DATABASE_SUFFIXES = (".db", ".sqlite", ".sqlite3")
RUN_DIRECTORY = "/local/code/"
MAX_STEPS = 1_000_000
"""Limits the query, because a run may have written any database."""
MAX_META_BYTES = 1 << 16
_EXPERIMENT_FILE = re.compile(r"(?:.*/)?\d{1,19}/meta\.yaml")
_LOCATION = re.compile(r"^artifact_location: '?([^'\n]+)", re.MULTILINE)


def check_upload() -> None:
    """Call in a run's working directory."""
    if not os.environ.get("MLFLOW_TRACKING_URI") and (note := upload_note(Path.cwd())):
        print(note, file=sys.stderr, flush=True)


def upload_note(root: Path) -> str:
    """For the store that MLflow uses by default in a run's directory; empty if that store is absent or works."""
    names = [DATABASE, *(path.relative_to(root).as_posix() for path in root.glob(f"{FILE_STORE}/*/meta.yaml"))]
    if not (stranded := _first_stranded(root, names)):
        return ""
    return (
        f"warning: {stranded}, which this run cannot reach, so artifacts that it logs there fail or are lost. Log to a "
        "tracking server with -env MLFLOW_TRACKING_URI=URL, or give runs their own store with "
        f"-env MLFLOW_TRACKING_URI=sqlite:///runs.db -output runs.db -output {FILE_STORE}"
    )


def download_note(root: Path, names: Iterable[str]) -> str:
    """For the stores among the downloaded files; empty if there is none, or if all work."""
    if not (stranded := _first_stranded(root, names)):
        return ""
    return (
        f"Warning: {stranded}, so here MLflow can read only its parameters and metrics. Download the artifacts with "
        f"-output {FILE_STORE}, and open an artifact or a model by its path there; or log to a tracking server with "
        "-env MLFLOW_TRACKING_URI=URL"
    )


def _first_stranded(root: Path, names: Iterable[str]) -> str:
    """Names a store that keeps artifacts outside `root`, in a directory that is missing or ends with a run."""
    for name in names:
        for location in _locations(root, name):
            path = unquote(location.removeprefix("file://")) if location.startswith("file:///") else location
            with suppress(OSError, ValueError):
                directory = Path(path).parent  # an experiment has no directory before its first artifact
                is_outside = path.startswith("/") and not directory.is_relative_to(root.resolve())
                if is_outside and (RUN_DIRECTORY in path or not directory.exists()):
                    return f"the MLflow store in {name!r} keeps artifacts in {str(directory)!r}"
    return ""


def _locations(root: Path, name: str) -> list[str]:
    """The artifact locations of the experiments in a file; empty for a file that is no part of a store."""
    with suppress(OSError):
        if name.endswith(DATABASE_SUFFIXES) and (root / name).is_file():
            return _query(root / name)
        if name.endswith("meta.yaml") and _EXPERIMENT_FILE.fullmatch(name):
            with (root / name).open(encoding="utf-8", errors="replace") as file:
                return _LOCATION.findall(file.read(MAX_META_BYTES))
    return []


def _query(database: Path) -> list[str]:
    try:
        import sqlite3
    except ImportError:  # an interpreter may be built without the module
        return []
    address = f"{database.resolve().as_uri()}?mode=ro&immutable=1"
    with suppress(sqlite3.Error, ValueError), closing(sqlite3.connect(address, uri=True)) as connection:
        connection.set_progress_handler(lambda: 1, MAX_STEPS)
        if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'experiments' AND type = 'table'").fetchone():
            return [str(row[0]) for row in connection.execute("SELECT artifact_location FROM experiments")]
    return []
