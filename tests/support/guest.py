"""The script that builds and boots guests."""

from __future__ import annotations

from pathlib import Path

SCRIPT = Path(__file__).parents[2] / "scripts/guest.sh"
