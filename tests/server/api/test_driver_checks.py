"""The API rejects a bad driver configuration, and claims only the checks that it made."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from orch.server.api.driver_checks import MAX_MESSAGES, check_configs

SLIP = 'Task "t" of group "g": The driver has no setting "comand". Did you mean "command"?'


def job(driver: str, config: dict[str, Any]) -> dict[str, Any]:
    return {"ID": "slip", "taskgroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": driver, "config": config}]}]}


@pytest.mark.parametrize("path", ["/v1/job/slip/plan", "/v1/jobs"])
def test_a_misspelt_key_is_rejected_with_the_other_errors(client: Client, path: str) -> None:
    with pytest.raises(OrchError, match="priority") as rejection:
        client.put(path, {"Job": job("exec", {"comand": "true"}) | {"Priority": 1000}})
    assert SLIP in str(rejection.value)
    with pytest.raises(OrchError, match="comand"):
        client.put(path, {"Job": job("exec", {"comand": "true"})})
    assert not client.get("/v1/jobs", prefix="slip").data


def test_validation_lists_a_misspelt_key(client: Client) -> None:
    assert client.put("/v1/validate/job", {"Job": job("exec", {"comand": "true"})}).data["ValidationErrors"] == [SLIP]


@pytest.mark.parametrize("path", ["/v1/validate/job", "/v1/job/slip/plan", "/v1/jobs"])
def test_a_key_without_an_effect_is_a_warning(client: Client, path: str) -> None:
    config = {"image": "a", "container_exists_attempts": 3, "pids_limit": "${meta.pids}"}
    warnings = client.put(path, {"Job": job("docker", config)}).data["Warnings"]
    assert warnings.startswith('1 warning:\n\n* Task "t" of group "g": "container_exists_attempts" is not supported')
    client.delete("/v1/job/slip", purge=True)


@pytest.mark.parametrize(("driver", "is_checked"), [("exec", True), ("firecracker", False)])
def test_a_plugins_configuration_is_not_called_validated(client: Client, driver: str, is_checked: bool) -> None:
    response = client.put("/v1/validate/job", {"Job": job(driver, {"command": "true"})}).data
    assert response["DriverConfigValidated"] is is_checked


def test_the_errors_are_bounded() -> None:
    errors = check_configs(job("exec", {f"key{number}": 1 for number in range(999)})).errors
    assert len(errors) == MAX_MESSAGES + 1
    assert errors[-1].endswith("more problems than are listed here")


def test_the_cli_places_a_servers_warning_without_validating_the_job_again(address: str, tmp_path: Path) -> None:
    service = 'service {\nname = "s"\nprovider = "nomad"\n}'
    (tmp_path / "j.hcl").write_text(f'job "j" {{\ngroup "g" {{\n{service}\ntask "t" {{ driver = "plugin" }}\n}}\n}}\n')
    code = f"import sys, orch.cli.main as cli; cli.main(('job', 'validate', '-address={address}', 'j.hcl')); "
    code += "print('pydantic' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert done.stderr.startswith('j.hcl:2:1: warning: group "g" has services and no shutdown_delay')
    assert done.stdout.split()[-1] == "False"


def test_the_cli_shows_the_error_once(address: str, tmp_path: Path) -> None:
    file = tmp_path / "slip.hcl"
    file.write_text('job "slip" {\ngroup "g" {\ntask "t" {\ndriver = "exec"\nconfig { comand = "true" }\n}\n}\n}\n')
    command = [str(Path(sys.executable).with_name("orch")), "job", "validate", f"-address={address}", str(file)]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stderr.count("has no setting")) == (1, 1)
