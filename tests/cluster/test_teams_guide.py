"""Follows docs/teams.md on a fresh host, and on a laptop in another network namespace."""

from __future__ import annotations

import re

import pytest

from tests.support.fresh_hosts import Hosts, fresh_hosts
from tests.support.manual.examples import example
from tests.support.manual.teams import follow

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

FIRST_TEAM = ("ray start", "team create vision", "vision-data:/data")
FUNCTION = """
import os
import orch

@orch.function(memory="256MiB")
def place():
    return os.environ["NOMAD_NAMESPACE"], os.getuid() != 0, os.readlink("/proc/self/ns/net")

print(*place.submit().result())
"""


def orch(*words: str) -> str:
    return " ".join(("orch", *words))


def test_the_guide_leads_to_the_runs_of_two_teams() -> None:
    assert sum(len(re.findall(r"[ (]orch ", example("teams.md", marker))) for marker in FIRST_TEAM) <= 6
    with fresh_hosts("a", "laptop") as hosts:
        hosts.run("laptop", "mkdir project")
        hosts.write("laptop", "project/train.py", example("teams.md", "import os"))
        assert "runs in this volume: ['vision']\nlength of the secret: 7\n" in follow(hosts, *FIRST_TEAM)
        assert "runs in this volume: ['speech']\nlength of the secret: 7\n" in follow(hosts, "team create speech")
        for host in ("a", "laptop"):
            assert hosts.run(host, "find .config/orch/contexts -perm /077; find . -name '*.orch' -perm /077") == ""

        assert "restarting" not in hosts.run("a", orch("up", "-secure"))
        assert "has the key of the hosts' CA" in hosts.run("a", "XDG_CONFIG_HOME=~/new orch up -secure", code=1)
        check_separation(hosts)
        own_key = orch("team", "invite", "-ca-key", ".config/orch/contexts/admin/key.pem", "vision", "other")
        assert "does not belong to the CA" in hosts.run("a", own_key, code=1)

        follow(hosts, "team revoke")
        assert "Permission denied" in hosts.run("laptop", "orch job status", code=1)
        assert "train-" in hosts.run("laptop", "ORCH_CONTEXT=speech orch job status")
        hosts.run("a", "orch down -stop-tasks")


def check_separation(hosts: Hosts) -> None:
    hosts.write("laptop", "project/call.py", FUNCTION)
    output = hosts.run("laptop", "cd project && python call.py")
    assert "vision True net:" in output
    assert hosts.run("a", "readlink /proc/self/ns/net") not in output
    assert "Permission denied" in hosts.run("laptop", "orch job status -namespace speech", code=1)
    assert "Permission denied" in hosts.run(
        "laptop", "cd project && orch run -volume speech-data:/d train.py", code=125
    )
    elsewhere = "orch job status -address https://a:4646 -ca-cert .config/orch/contexts/vision/ca.pem"
    assert "may require a client certificate" in hosts.run("laptop", elsewhere, code=1)
