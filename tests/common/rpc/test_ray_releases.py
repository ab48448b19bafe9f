"""The releases of Ray that orch accepts, and what an untested release turns off."""

import re
from contextlib import ExitStack

import pytest

from orch.cli.commands import doctor
from orch.cluster.dev_ray import ray_daemons
from orch.cluster.dev_ray.forked_workers import fork_server
from orch.common.rpc.ray_releases import NEWEST_TESTED_RAY, OLDEST_RAY, is_too_old, is_untested
from tests.support.paths import ROOT
from tests.support.ray_release import pretend_ray


@pytest.mark.parametrize(
    ("version", "expected"),
    [
        ("2.9.3", (True, False, doctor.BAD)),
        ("2.56.1", (True, False, doctor.BAD)),
        (f"{OLDEST_RAY}.0", (False, False, doctor.GOOD)),
        (f"{NEWEST_TESTED_RAY}.9", (False, False, doctor.GOOD)),
        ("2.100.0", (False, True, doctor.DOUBTFUL)),
        ("3.0.0.dev0", (False, True, doctor.DOUBTFUL)),
    ],
)
def test_releases_compare_by_number(monkeypatch, version, expected):
    pretend_ray(monkeypatch, version)
    ((state, *_),) = doctor._ray(None)
    assert (is_too_old(), is_untested(), state) == expected


def test_the_requirement_the_lock_and_the_manual_name_these_releases():
    def text(path):
        return (ROOT / path).read_text(encoding="utf-8")

    assert re.findall(r'"ray([<>=].*)"', text("pyproject.toml")) == [f">={OLDEST_RAY}"]
    assert f"\nray=={NEWEST_TESTED_RAY}." in text("requirements.lock")
    assert f"Ray {OLDEST_RAY} or newer" in text("docs/deployment.md")
    assert f"a Ray after {NEWEST_TESTED_RAY}," in text("docs/reference/deployment.md")


def test_an_untested_ray_starts_its_own_daemons(monkeypatch):
    class Node:
        def start_monitor(self):
            return "started"

    monkeypatch.setattr(ray_daemons, "find", lambda _: Node)
    for version, expected in ((NEWEST_TESTED_RAY, None), ("3.0.0", "started")):
        pretend_ray(monkeypatch, version)
        with ray_daemons.fewer_daemons(ray_daemons.LogForwarder(), ExitStack()):
            assert Node().start_monitor() == expected


@pytest.mark.parametrize("version", [OLDEST_RAY, "3.0.0"])
def test_neither_the_oldest_nor_an_untested_ray_gets_forked_workers(monkeypatch, tmp_path, version):
    pretend_ray(monkeypatch, version)
    with fork_server(tmp_path) as forks:
        assert forks is None
