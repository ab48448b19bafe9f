"""The ID and secret that a node keeps in its data directory."""

from __future__ import annotations

import uuid
from pathlib import Path


def node_identity(directory: Path) -> tuple[str, str]:
    """The node's id and secret, created at its first start."""
    values = []
    for name in ("client-id", "secret-id"):
        path = directory / name
        if not path.exists() or not path.read_text().strip():
            draft = directory / f"{name}.new"
            draft.touch(0o600)
            draft.write_text(str(uuid.uuid4()))
            draft.rename(path)
        values.append(path.read_text().strip())
    return values[0], values[1]
