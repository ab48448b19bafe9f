"""Each commit tests different seeds, so coverage grows over time and a failure is still reproducible."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from itertools import count


def seeds_of_this_commit() -> Iterator[int]:
    """Return an endless sequence of seeds that depends only on the commit."""
    commit = subprocess.run(["git", "rev-parse", "HEAD"], capture_output=True, text=True, check=False).stdout
    return count(10_000 + int(commit[:6] or "0", 16))
