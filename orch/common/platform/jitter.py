"""The random numbers that spread out timers and retries."""

from __future__ import annotations

import os
import sys
from random import Random
from typing import Final

JITTER: Final = Random()
"""Background threads use this generator, because the global generator belongs to the program, which may seed it."""

if sys.platform != "win32":
    os.register_at_fork(after_in_child=JITTER.seed)  # forks that drew the same numbers would retry in step
