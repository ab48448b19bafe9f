"""The cluster-launcher file is validated but never launched. The Terraform module is applied; see also test_boot.py."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from orch.cli.main import main
from orch.config.files import load
from orch.config.settings.ray_settings import ray_variables
from orch.model.options.kinds import is_true
from tests.deploy.provisioning import DEPLOY, SERVERS, apply, tofu

LAUNCHER = yaml.safe_load((DEPLOY / "ray-cluster.yaml").read_text())


@pytest.mark.slow
def test_the_launcher_file_fits_rays_schema() -> None:
    from jsonschema import ValidationError
    from ray.autoscaler._private.util import prepare_config, validate_config

    prepared = prepare_config(LAUNCHER)
    validate_config(prepared)
    (hosts,) = prepared["available_node_types"].values()
    assert hosts["min_workers"] == hosts["max_workers"] == len(LAUNCHER["provider"]["worker_ips"])
    with pytest.raises(ValidationError):
        validate_config({**prepared, "setup_comands": []})


def test_the_launcher_starts_ray_with_the_settings_that_orch_needs(tmp_path: Path) -> None:
    starts = [*LAUNCHER["head_start_ray_commands"], *LAUNCHER["worker_start_ray_commands"]]
    subprocess.run(["sh", "-n"], input="\n".join((*LAUNCHER["setup_commands"], *starts)), text=True, check=True)
    assert all(command.startswith(". /opt/orch/ray.env && ") for command in starts)
    (write,) = (one.replace("/opt/orch/ray.env", "ray.env") for one in LAUNCHER["setup_commands"] if "ray.env" in one)
    script = ["sh", "-c", f"{write} && . ./ray.env && env"]
    shown = subprocess.check_output(script, cwd=tmp_path, env={"PATH": os.defpath}, text=True)
    exported = dict(line.split("=", 1) for line in shown.splitlines())
    assert ray_variables().items() <= exported.items()
    assert exported["PATH"] == f"/opt/orch/bin:{os.defpath}"


def packages_installed(script: str, programs: tuple[str, ...], directory: Path) -> set[str]:
    """What the script's apt-get lines install on a host that has these programs."""
    directory.mkdir()
    for name in ("apt-get", *programs):
        (directory / name).write_text('#!/bin/sh\necho "$@"\n')
        (directory / name).chmod(0o755)
    lines = "\n".join(line for line in script.splitlines() if "apt-get" in line)
    return set(subprocess.check_output(["/bin/sh", "-ec", lines], env={"PATH": str(directory)}, text=True).split())


def test_the_launcher_installs_a_compiler_and_keeps_a_hosts_docker(tmp_path: Path) -> None:
    script = "\n".join(LAUNCHER["setup_commands"])
    bare = packages_installed(script, (), tmp_path / "bare")
    assert {"g++", "python3-dev"} <= bare
    assert bare - packages_installed(script, ("runc", "dockerd"), tmp_path / "docker") == {"runc", "docker.io"}


def test_every_recipe_installs_the_locked_versions() -> None:
    locked = re.findall(r"^([a-z].*==.*?) *\\$", (DEPLOY.parent / "requirements.lock").read_text(), re.MULTILINE)
    pinned = [line for line in (DEPLOY / "constraints.txt").read_text().splitlines() if not line.startswith("#")]
    assert pinned == locked, "run the command at the top of deploy/constraints.txt"
    for recipe in ("ray-cluster.yaml", "terraform/main.tf", "kuberay/Dockerfile"):
        (install,) = re.findall("pip install .*", (DEPLOY / recipe).read_text())
        assert re.search(r" -c \S+constraints.txt ", install), recipe


def test_every_recipe_installs_the_projects_python() -> None:
    version = (DEPLOY.parent / ".python-version").read_text().strip()
    assert f"\nversion={version}\n" in (DEPLOY / "environment.sh").read_text()
    assert f"\nFROM python:{version}-slim\n" in (DEPLOY / "kuberay/Dockerfile").read_text()


def test_kuberay_pods_have_rays_settings_and_each_server_has_a_name_and_a_volume() -> None:
    cluster, service, *claims = yaml.safe_load_all((DEPLOY / "kuberay/raycluster.yaml").read_text())
    groups = [cluster["spec"]["headGroupSpec"], *cluster["spec"]["workerGroupSpecs"]]
    for group in groups:
        (container,) = group["template"]["spec"]["containers"]
        assert ray_variables("short").items() <= {one["name"]: one.get("value") for one in container["env"]}.items()
        assert "labels" not in group["rayStartParams"], "KubeRay 1.5 and later reject that key"
    servers = [group for group in groups if group["labels"] == {"orch/server": "true"}]
    names = [json.loads(json.loads(group["rayStartParams"]["resources"])) for group in servers]
    assert names == [{f"orch_host_{name}": 1} for name in "abc"]
    volumes = [group["template"]["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] for group in servers]
    assert volumes == [claim["metadata"]["name"] for claim in claims]
    assert all(one["template"]["metadata"]["labels"].items() <= service["spec"]["selector"].items() for one in servers)
    assert main(("config", "validate", str(DEPLOY / "kuberay/pod.hcl"))) == 0


def write_files(document: str, root: Path) -> Path:
    """Write a cloud-init document's files below `root`; returns the agent's configuration directory."""
    assert document.startswith("#cloud-config\n")
    parsed = yaml.safe_load(document)
    for file in parsed["write_files"]:
        path = root / file["path"].lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(file["content"])
        path.chmod(int(file["permissions"], 8))
    subprocess.run(["sh", "-n", root / parsed["runcmd"][0][0].lstrip("/")], check=True)
    script = (root / parsed["runcmd"][0][0].lstrip("/")).read_text()
    assert {"g++", "python3-dev", "runc", "docker.io"} & set(parsed["packages"]) == {"g++", "python3-dev"}
    assert {"runc", "docker.io"} <= packages_installed(script, (), root / "bare")
    assert not packages_installed(script, ("runc", "dockerd"), root / "docker")
    assert subprocess.check_output([root / "usr/local/sbin/orch-token"], text=True) == "made-up\n"
    assert (root / "etc/systemd/system/orch.service").read_text() == (DEPLOY / "orch.service").read_text()
    assert (root / "opt/orch-constraints.txt").read_text() == (DEPLOY / "constraints.txt").read_text()
    assert (root / "usr/local/sbin/orch-environment").read_text() == (DEPLOY / "environment.sh").read_text()
    for loop in re.findall(r"(?ms)^for mode .*?^done", script):
        local = loop.replace("/opt/orch/bin", str(Path(sys.executable).parent)).replace("/etc/", f"{root}/etc/")
        subprocess.run(["sh", "-euc", local], check=True)
    return root / "etc/orch"


@pytest.mark.extended
def test_the_terraform_module_renders_valid_configurations(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    module = shutil.copytree(DEPLOY, tmp_path / "deploy") / "terraform"
    for done in (tofu(module, "fmt", "-check", "-diff"), tofu(module, "init"), apply(module)):
        assert done.returncode == 0, done.stdout + done.stderr
    assert tofu(module, "plan", "-detailed-exitcode").returncode == 0
    outputs = {name: one["value"] for name, one in json.loads(tofu(module, "output", "-json").stdout).items()}
    documents = {"servers": outputs["server_cloud_init"], **outputs["client_cloud_init"]}
    configs = {}
    for name, document in documents.items():
        directory = str(write_files(document, tmp_path / name))
        assert main(("config", "validate", directory)) == 0
        assert all("TLS is not configured" in line for line in capfd.readouterr().err.splitlines())
        configs[name] = load((directory,))
    assert {name: bool(one.host.is_server) for name, one in configs.items()} == {
        "servers": True, "server": False, "gpu": False,
    }  # fmt: skip
    assert {one.host.ray["dedicated"] for one in configs.values()} == {"auto"}
    values = {key: one.value for key, one in configs["gpu"].values.items()}
    assert {"datacenter": "east", "node_pool": "gpu", "meta.rack": 'r "1": #'}.items() <= values.items(), values

    for is_dedicated in (False, True):
        assert apply(module, dedicated=is_dedicated).returncode == 0
        document = tofu(module, "output", "-raw", "server_cloud_init").stdout
        directory = str(write_files(document, tmp_path / str(is_dedicated)))
        assert is_true(load((directory,)).host.ray["dedicated"]) == is_dedicated

    wrong = apply(module, server_addresses=SERVERS[:2])
    assert wrong.returncode == 1 and "List 1, 3, 5 or 7 servers" in wrong.stderr
