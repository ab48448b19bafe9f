"""Keeps the actions that the user has allowed a project's file, beside the user's contexts."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence
from pathlib import Path

from orch.model.errors import BadRequest
from orch.sdk.client.contexts import Contexts
from orch.sdk.launch.project.terms import NO_PROFILE


def check(project_file: Path, actions: Sequence[str]) -> None:
    """Raises: BadRequest if the user has not allowed all of the actions."""
    if actions and not _is_in_own_upload(project_file) and (missing := not_allowed(project_file, actions)):
        raise BadRequest(
            f"{request_text(project_file, missing)}\nIf you agree, run `orch trust` in that directory. "
            f"-profile {NO_PROFILE} runs without the file"
        )


def request_text(project_file: Path, actions: Sequence[str]) -> str:
    return "\n  ".join([f"{project_file} asks to:", *actions])


def _is_in_own_upload(project_file: Path) -> bool:
    """A run that starts further runs has nothing that its project's code could not read already."""
    task_directory = os.environ.get("NOMAD_TASK_DIR")
    return task_directory is not None and project_file.parent == Path(task_directory, "code").resolve()


def not_allowed(project_file: Path, actions: Sequence[str]) -> list[str]:
    """Raises: BadRequest."""
    record = _record_of(project_file)
    try:
        allowed = record.read_text("utf-8").splitlines()
    except FileNotFoundError:
        allowed = []
    except (OSError, UnicodeError) as error:
        raise BadRequest(f"cannot read {record}: {error}; `orch trust -revoke` deletes it") from None
    return [action for action in actions if action not in allowed]


def allow(project_file: Path, actions: Sequence[str]) -> None:
    """Replace what the file may do. Raises: OSError."""
    record = _record_of(project_file)
    record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    record.write_text("".join(f"{action}\n" for action in actions), "utf-8")


def revoke(project_file: Path) -> None:
    """Raises: OSError."""
    _record_of(project_file).unlink(missing_ok=True)


def _record_of(project_file: Path) -> Path:
    name = hashlib.sha256(os.fsencode(project_file)).hexdigest()
    return Contexts(os.environ).directory.parent / "trusted" / name
