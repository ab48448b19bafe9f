"""Which releases of Ray orch accepts, and on which releases it relies on Ray's private behaviour.

orch has no upper bound on Ray. A private name that is gone can be detected, but a private function that acts
differently cannot. So a release after `NEWEST_TESTED_RAY` runs without the optimizations that need such functions.
"""

from __future__ import annotations

from functools import cache
from typing import Final

OLDEST_RAY: Final = "2.57"
"""The first release whose `ray start --block` drains its node on SIGTERM. An evicted run gets its notice from that."""
NEWEST_TESTED_RAY: Final = "2.61"
"""Includes its patch releases."""
OLDEST_FORKING_RAY: Final = "2.61"


@cache
def installed_ray() -> str:
    """The version of Ray, which is not imported for this. Raises: importlib.metadata.PackageNotFoundError."""
    from importlib import metadata

    return metadata.version("ray")


def is_too_old() -> bool:
    """Whether the installed Ray precedes the releases that orch accepts."""
    return _release(installed_ray()) < _release(OLDEST_RAY)


def is_untested() -> bool:
    """Whether the installed Ray is newer than the releases that orch was tested with."""
    return _release(installed_ray()) > _release(NEWEST_TESTED_RAY)


def can_fork_workers() -> bool:
    """Whether a worker of the installed Ray is known to run in a fork of a process that has imported Ray.

    Ray 2.57 aborts there, because the fork keeps the settings of that import, which lack the ID of the worker's job.
    """
    return _release(installed_ray()) >= _release(OLDEST_FORKING_RAY) and not is_untested()


def untested_notice() -> str:
    """Tells an operator what an untested Ray costs."""
    return (
        f"Ray {installed_ray()} is newer than {NEWEST_TESTED_RAY}, the newest that this orch was tested with, so orch "
        "does not use Ray's private optimizations: a Ray that orch starts needs more time and memory"
    )


def _release(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split(".")[:2])
