"""No code draws from the global random generator.

Hypothesis fails an example if that generator changes while the example is generated. A draw in a background thread of
an in-process node would thus fail whichever property test runs at that moment.
"""

from __future__ import annotations

import random
import re
from pathlib import Path
from typing import Final

SOURCE: Final = Path(__file__).parents[2] / "orch"
SEEDS_A_CALL: Final = "task/calls/process.py"
"""It seeds the user's generator, in a process that only makes calls."""
DRAWS: Final = "|".join(name for name in random.__all__ if name.islower())


def test_no_module_uses_the_global_random_generator() -> None:
    use = re.compile(rf"(?<![\w.])random\.(?:{DRAWS})\b|^from random import .*\b(?:{DRAWS})\b", re.MULTILINE)
    users = [path.relative_to(SOURCE).as_posix() for path in SOURCE.rglob("*.py") if use.search(path.read_text())]
    assert users == [SEEDS_A_CALL], "use JITTER of orch/common/platform/jitter.py, or a Random of your own"
