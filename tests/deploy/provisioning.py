"""Applies the provisioning files, and reads their results."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.support.programs import program


def files_of(document):
    return {file["path"]: file["content"] for file in yaml.safe_load(document)["write_files"]}


DEPLOY = Path(__file__).parents[2] / "deploy"
SERVERS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
VARIABLES = {
    "server_addresses": SERVERS,
    "wheel_url": "https://files.example/orch-0.1.0-py3-none-any.whl#sha256=00",
    "token_command": "echo \"made up\" | tr ' ' -",
    "datacenter": "east",
    "client_groups": {"server": {}, "gpu": {"node_pool": "gpu", "node_class": "a100", "meta": {"rack": 'r "1": #'}}},
    "extra_config": 'plugin "raw_exec" {\n  config {\n    enabled = true\n  }\n}\n',
}


def tofu(module: Path, *words: str) -> subprocess.CompletedProcess[str]:
    command = [program("tofu"), words[0], "-no-color", *words[1:]]
    environment = {"PATH": os.defpath, "HOME": str(module), "CHECKPOINT_DISABLE": "1"}
    return subprocess.run(command, cwd=module, env=environment, capture_output=True, text=True, check=False)


def apply(module: Path, **changes: Any) -> subprocess.CompletedProcess[str]:
    (module / "terraform.tfvars.json").write_text(json.dumps(VARIABLES | changes))
    return tofu(module, "apply", "-auto-approve", "-input=false")
