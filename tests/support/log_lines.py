"""The warnings that a test machine causes, and that tests of quiet logs ignore."""

from __future__ import annotations

import re

BUSY_MACHINE = re.compile(r"event loop|stopped responding|is unresponsive|is nearly full|is low on|not run as root")
"""Warnings that are true of a test machine under load, or of a user without root."""
