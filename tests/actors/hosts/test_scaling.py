"""Whether an autoscaler runs, judged from the processes on the head's host."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from orch.actors.hosts.scaling import Scaling, scaling_of
from orch.actors.wiring.ledger import asks_for_parking

MONITOR = ("python", "-u", "/lib/ray/autoscaler/_private/monitor.py", "--gcs-address=10.0.0.1:6379")
LOG_MONITOR = ("python", "-u", "/lib/ray/_private/log_monitor.py", "--gcs-address=10.0.0.1:6379")


@pytest.mark.parametrize(
    ("node_type", "most", "expected"),
    [("fixed", 9, Scaling.FIXED), ("gpu", 9, Scaling.ELASTIC), ("", 9, Scaling.ELASTIC), ("gpu", 1, Scaling.FIXED)],
)
def test_the_limits_of_the_worker_type_decide(tmp_path: Path, node_type: str, most: int, expected: Scaling) -> None:
    types = {"fixed": {"min_workers": 2, "max_workers": 2}, "gpu": {"min_workers": 1}}
    (tmp_path / "config").write_text(json.dumps({"max_workers": most, "available_node_types": types}))
    commands = [(), LOG_MONITOR, (*MONITOR, f"--autoscaling-config={tmp_path}/config")]
    assert scaling_of(node_type, "10.0.0.1:6379", commands, is_kuberay=False) is expected


@pytest.mark.parametrize(("is_kuberay", "without_monitor"), [(False, Scaling.UNKNOWN), (True, Scaling.ELASTIC)])
def test_a_monitor_without_a_configuration_only_reports(is_kuberay: bool, without_monitor: Scaling) -> None:
    assert scaling_of("gpu", "10.0.0.1:6379", [MONITOR], is_kuberay=is_kuberay) is Scaling.FIXED
    assert scaling_of("gpu", "10.0.0.1:7000", [MONITOR], is_kuberay=is_kuberay) is without_monitor


def test_only_an_explicit_timeout_asks_for_parking() -> None:
    options: list[dict[str, str]] = [{}, {"ray.idle_timeout": "off"}, {"ray.idle_timeout": "1m"}]
    assert [asks_for_parking(one) for one in options] == [False, False, True]
