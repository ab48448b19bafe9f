"""How a run's files were chosen. The plan has these rules, so that `orch run -in` chooses alike."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from orch.core.run_data.chunks import digest_of
from orch.sdk.launch.settings.run_inputs import inside
from orch.sdk.launch.uploads.project_files import is_bare_name

if TYPE_CHECKING:
    from orch.task.plan import UploadRules


def root_id(root: Path) -> str:
    """Recognizes a directory, without showing its path to those who may read the upload."""
    return digest_of(os.fsencode(root)).hex()[:32]


def included(root: Path, patterns: Iterable[str | Path]) -> list[str]:
    """The patterns from the root. Raises: BadRequest."""
    return [inside(root, pattern, "the included path") for pattern in patterns]


def excluded(root: Path, patterns: Iterable[str | Path]) -> list[str]:
    """The same for `exclude`, where only a pattern without a slash matches at any depth."""
    return [
        str(pattern) if is_bare_name(pattern) else f"./{inside(root, pattern, 'the excluded path')}"
        for pattern in patterns
    ]


def rules_of(
    root: Path,
    needed: Sequence[Path],
    *,
    whole: bool,
    include: Sequence[str | Path],
    exclude: Sequence[str | Path],
    written: Sequence[str],
    env_files: Sequence[Path],
) -> UploadRules:
    """From the arguments of a `survey` that has succeeded."""
    resolved = (path.resolve() for path in env_files)
    return {
        "root": root_id(root),
        "whole": whole,
        "needed": [path.relative_to(root).as_posix() for path in needed],
        "include": included(root, include),
        "exclude": excluded(root, exclude),
        "written": list(written),
        "env_files": [path.relative_to(root).as_posix() for path in resolved if path.is_relative_to(root)],
    }
