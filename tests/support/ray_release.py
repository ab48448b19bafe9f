"""For tests that depend on the release of the installed Ray."""

import pytest

from orch.common.rpc import ray_releases

needs_tested_ray = pytest.mark.skipif(ray_releases.is_untested(), reason="this Ray is newer than the tested releases")


def pretend_ray(monkeypatch, version):
    """Have orch, in this process, take the installed Ray for another release."""
    monkeypatch.setattr(ray_releases, "installed_ray", lambda: version)
