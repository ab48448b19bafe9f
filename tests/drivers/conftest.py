"""Supervisor fixtures for driver tests, cleaned up after each test."""

from __future__ import annotations

from tests.support.supervisors import other_supervisors as other_supervisors
from tests.support.supervisors import run_directory as run_directory
from tests.support.supervisors import supervisors as supervisors
