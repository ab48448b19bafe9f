"""Marks for the tests that an unprivileged user cannot run."""

import os
import shutil

import pytest

_IS_ROOT = os.name == "posix" and os.getuid() == 0

needs_root = pytest.mark.skipif(not _IS_ROOT, reason="needs root")
needs_isolation = pytest.mark.skipif(not _IS_ROOT or not shutil.which("runc"), reason="needs root and runc")
