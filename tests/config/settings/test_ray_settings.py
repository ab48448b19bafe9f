"""Ray's settings for orch: the variables, the choice of health-check limits, and the check of `orch doctor`."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.cluster.agent.ray_process import ray_environment
from orch.cluster.agent.settings import agent_settings
from orch.cluster.ray_checks import check_health_limits, check_ray
from orch.config.files import load
from orch.config.settings.ray_settings import LONG_LIMITS, LONG_MS, SHORT_LIMITS, ray_variables
from orch.model.errors import UserError


def reports(variables: dict[str, str]) -> dict[Host, Report]:
    settings = {name.removeprefix("RAY_"): value for name, value in variables.items()}
    return {Host("orch_host_a", ""): Report(ray={**settings, "auth": "token"})}


@pytest.mark.parametrize(("limits", "text"), [("long", "limits are long"), ("short", "set short on a")])
def test_either_choice_passes_the_checks(limits: str, text: str) -> None:
    found = reports(ray_variables(limits))
    (check,) = check_health_limits(found)
    assert text in check.text
    assert not any(one.fix for one in (check, *check_ray(found)))


def test_a_long_check_timeout_without_the_keepalive_limits_is_reported() -> None:
    (check,) = check_health_limits(reports({"RAY_health_check_timeout_ms": str(LONG_MS)}))
    assert "not set on a" in check.text
    assert "RAY_subscriber_timeout_ms" in check.text and "RAY_health_check_timeout_ms" not in check.text
    assert "orch ray-env" in check.fix


def test_a_finite_keepalive_time_counts_as_short() -> None:
    (check,) = check_health_limits(reports(ray_variables() | {"RAY_grpc_client_keepalive_time_ms": str(LONG_MS)}))
    assert "set short on a" in check.text


@pytest.mark.slow
def test_ray_reads_the_timeout_and_keeps_its_failure_threshold() -> None:
    script = "import ray; c = ray._config; print([c.health_check_timeout_ms(), c.health_check_failure_threshold()])"
    shown = subprocess.check_output([sys.executable, "-c", script], env={**os.environ, **ray_variables()})
    assert json.loads(shown) == [LONG_MS, 5]


def test_the_agent_starts_ray_with_the_chosen_limits(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("t" * 32)
    (tmp_path / "token").chmod(0o600)

    def limits(line: str) -> list[int]:
        (tmp_path / "agent.hcl").write_text(
            f'data_dir = "{tmp_path}"\nbind_addr = "127.0.0.2"\nserver {{\nenabled = true\nbootstrap_expect = 1\n}}\n'
            f'ray {{\ntoken_file = "{tmp_path}/token"\ntemp_dir = "/tmp/unused"\n{line}\n}}\n'
        )
        settings = agent_settings(load((str(tmp_path / "agent.hcl"),)).host, ())
        environment = ray_environment(replace(settings, ray_dir=tmp_path))
        return [int(environment[f"RAY_{name}"]) for name in SHORT_LIMITS]

    assert limits("") == list(LONG_LIMITS.values())
    assert limits('health_checks = "short"') == list(SHORT_LIMITS.values())
    with pytest.raises(UserError, match="must be long or short"):
        limits('health_checks = "brief"')
