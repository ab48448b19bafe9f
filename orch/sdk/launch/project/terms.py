"""The names that the package's modules share."""

from __future__ import annotations

from typing import Final, Literal

FILE_NAME: Final = "pyproject.toml"
NO_PROFILE: Final = "none"
"""The profile of a run that takes nothing from the file."""
Use = Literal["script", "Slurm script", "shell", "endpoint", "call", "map", "executor"]
"""What the settings are for."""
