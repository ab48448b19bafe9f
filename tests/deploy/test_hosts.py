"""The module's source of wheels, and the example for AWS. No host boots, and no cloud is contacted."""

import base64
import gzip
import json
import os
import shutil
import subprocess

import pytest

from orch.cli.main import main
from orch.config.files import load
from tests.deploy.provisioning import DEPLOY, apply, files_of, tofu
from tests.support.marks import needs_root
from tests.support.programs import INSTALLED, program

pytestmark = [pytest.mark.extended, needs_root]

OFFLINE = ("unshare", "--net")
MOCKED_APPLY = """
mock_provider "aws" {
  mock_data "aws_availability_zones" {
    defaults = { names = ["zone-a", "zone-b"] }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { bucket = "orch-1", arn = "arn:aws:s3:::orch-1" }
  }
}

run "apply" {}
"""


def test_the_module_takes_a_wheel_or_a_directory_of_wheels(tmp_path):
    module = shutil.copytree(DEPLOY, tmp_path / "deploy") / "terraform"
    wheels = tmp_path / "wheels"
    assert tofu(module, "init").returncode == 0
    for changes in ({"wheel_url": None}, {"wheel_directory": str(wheels)}):
        assert "exactly one of wheel_url and wheel_directory" in apply(module, **changes).stderr
    done = apply(module, wheel_url=None, wheel_directory=str(wheels), setup_command=f"mv {tmp_path}/built {wheels}")
    assert done.returncode == 0, done.stderr


def test_the_example_for_aws_fits_the_providers_schema_and_configures_its_hosts(tmp_path):
    provider = next(INSTALLED.parent.glob("plugins/**/terraform-provider-aws_*"), None)
    if provider is None:
        pytest.skip("terraform-provider-aws is not installed")
    directory = shutil.copytree(DEPLOY, tmp_path / "deploy") / "aws"
    (tmp_path / "orch-0-py3-none-any.whl").touch()
    variables = {"region": "eu-west-1", "wheels": str(tmp_path), "key_name": "mine", "admin_cidr": "192.0.2.7/32"}
    (directory / "terraform.tfvars.json").write_text(json.dumps(variables))
    (directory / "mocked.tftest.hcl").write_text(MOCKED_APPLY)
    settings = f'provider_installation {{\ndev_overrides {{\n"hashicorp/aws" = "{provider.parent}"\n}}\n}}\n'
    (tmp_path / ".tofurc").write_text(settings)
    environment = {"PATH": os.defpath, "HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}
    for words in (("fmt", "-check", "-diff"), ("get",), ("validate",), ("test", "-json", "-verbose")):
        command = [*OFFLINE, program("tofu"), *words]
        done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr
    [state] = [one["test_state"] for one in map(json.loads, done.stdout.splitlines()) if one["type"] == "test_state"]
    resources = {one["address"]: one["values"] for one in state["values"]["root_module"]["resources"]}
    hosts = {name.split('"')[1]: values for name, values in resources.items() if name.startswith("aws_instance.")}
    assert len({host["private_ip"] for host in hosts.values()}) == 5
    servers = tuple(hosts[f"server-{index}"]["private_ip"] for index in range(3))
    for name in ("server-0", "client-1"):
        data = base64.b64decode(hosts[name]["user_data_base64"])
        assert len(data) <= 16 * 1024
        files = files_of(gzip.decompress(data))
        for script in ("orch-setup", "orch-environment", "orch-token", "orch-install"):
            subprocess.run(["sh", "-n"], input=files[f"/usr/local/sbin/{script}"], text=True, check=True)
        assert "s3://orch-1/wheels /opt/orch-wheels" in files["/usr/local/sbin/orch-setup"]
        (config := tmp_path / name).mkdir()
        for file in ("agent.json", "extra.hcl"):
            (config / file).write_text(files[f"/etc/orch/{file}"])
        assert main(("config", "validate", str(config))) == 0
        loaded = load([config])
        assert (loaded.host.join, bool(loaded.host.is_server), loaded.warnings) == (servers, name == "server-0", ())
        assert loaded.values["server_option.run_data.url"].value == "s3://orch-1/run-data"
    policies = {role: resources[f'aws_iam_role_policy.host["{role}"]']["policy"] for role in ("server", "client")}
    assert "orch-1/run-data/*" in policies["server"] and "run-data" not in policies["client"]
    assert 'aws_s3_object.wheel["orch-0-py3-none-any.whl"]' in resources
