"""The directory of the example plugins."""

from __future__ import annotations

from pathlib import Path

from examples.plugins import test_plugins as examples

EXAMPLES = Path(examples.__file__).parent
