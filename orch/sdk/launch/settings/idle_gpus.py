"""Rejects a run that would reserve several GPUs for a launcher that starts one process."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import pairwise, takewhile
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.shell_commands import (
    is_code_flag,
    is_shell_script,
    script_of,
    script_text,
    simple_commands,
)
from orch.task.processes.local_workers import lacks_process_count

_DEFAULT_COUNT: Final = "PET_NPROC_PER_NODE"
_OWN_CHOICE: Final = re.compile(rf"""\b({_DEFAULT_COUNT}=|CUDA_VISIBLE_DEVICES=(?!["']?\d+,))""")
"""A default for the number of processes, or a mask that may give each `torchrun` a GPU of its own."""
_ONLY_MENTION: Final = ("echo", "printf", "which", "type", "-v")
"""The first words of commands that do not start their arguments. `-v` is what remains of `command -v`."""


def check_launcher(command: Sequence[str], directory: Path, gpus: float, variables: Collection[str]) -> None:
    """For a run that is no gang. Also reads the shell script or the line that the command runs. Raises: BadRequest."""
    words = list(map(str, command))
    script = script_of(words)
    text = script_text(directory / script) if script else ""
    if not script and any(word.endswith("sh") for word in words[:-1]):
        text = next((line for flag, line in pairwise(words) if is_code_flag(flag)), "")
    if _OWN_CHOICE.search("\n".join([*words, text])) or _DEFAULT_COUNT in variables:
        return
    inner = [found for _, found in simple_commands(text) if _is_literal(found)] if is_shell_script(script, text) else []
    if any(lacks_process_count(found) for found in (words, *inner) if found[0] not in _ONLY_MENTION):
        raise BadRequest(
            f"the run has {gpus:g} GPUs, but torchrun would start one process. For a process on each GPU, add -nodes 1 "
            "to the run, or --nproc-per-node gpu to torchrun. If one process uses them all, add --nproc-per-node 1"
        )


def _is_literal(words: Sequence[str]) -> bool:
    """Whether no variable before the Python script can hold further options."""
    return not any(word.startswith("$") for word in takewhile(lambda word: not word.endswith(".py"), words))
