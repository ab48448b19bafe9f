"""Marks for the tests that an unprivileged user cannot run."""

import os
import shutil

import pytest

needs_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root")
needs_isolation = pytest.mark.skipif(os.getuid() != 0 or not shutil.which("runc"), reason="needs root and runc")
