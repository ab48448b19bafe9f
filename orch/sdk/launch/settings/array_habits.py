"""Rejects a command that is written for xargs or GNU parallel, whose items would all do the same."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.shell_commands import script_of, script_text

_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(|\.|/|//|/\.|#)\}")


def check_placeholders(command: Sequence[str], root: Path, *, has_lines: bool) -> None:
    """Braces are the program's own if the command, or the script that it runs, reads its item. Raises: BadRequest."""
    if not (found := _PLACEHOLDER.search(" ".join(command))):
        return
    script = script_of(command)
    text = "\n".join([*command, script_text(root / script) if script else ""])
    if not re.search(r"ORCH_ARRAY_(INDEX|LINE|FIELD_)|SLURM_ARRAY_TASK_ID", text):
        variable = "ORCH_ARRAY_LINE" if has_lines else "ORCH_ARRAY_INDEX"
        raise BadRequest(
            f"orch does not replace {found[0]} in a command: write sh -c 'COMMAND \"${variable}\"'. "
            "For an empty JSON object, write { }"
        )
