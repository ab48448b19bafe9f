"""Write every generated file: `python -m scripts.generate`. Tests fail while a generated file is outdated."""

from __future__ import annotations

import subprocess
import sys
from typing import Final

GENERATORS: Final = (
    "scripts.job_schema",
    "scripts.builder_keywords",
    "scripts.client.generate",
    "scripts.docs.generate",
    "scripts.level_schema",
    "scripts.docs.diagrams",
)
"""Each imports what the earlier generators write, and therefore runs in a new process."""

if __name__ == "__main__":
    for module in GENERATORS:
        if code := subprocess.call([sys.executable, "-m", module]):
            sys.exit(code)
