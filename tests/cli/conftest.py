"""A small cluster on a thread, and a way to run commands against it as a shell would."""

from __future__ import annotations

from tests.support.cli import address as address
from tests.support.cli import run as run
