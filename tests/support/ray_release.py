"""For tests that depend on the release of the installed Ray."""

from orch.common.rpc import ray_releases


def pretend_ray(monkeypatch, version):
    """Have orch, in this process, take the installed Ray for another release."""
    monkeypatch.setattr(ray_releases, "installed_ray", lambda: version)
