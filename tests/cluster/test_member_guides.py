"""The transcripts of the guides for users, on a member's laptop and against a cluster from `orch up -secure`.

tests/manual runs the same pages without ACLs.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.fresh_hosts import Hosts, fresh_hosts
from tests.support.manual.examples import examples
from tests.support.manual.teams import follow
from tests.support.manual.transcripts import Reader

pytestmark = [pytest.mark.slow, pytest.mark.extended]

NOT_FOR_MEMBERS = {
    "first-service.md": "starts a cluster of its own",
    "quotas.md": "shows the operator a full cluster",
}
PAGES = sorted({block.page for block in examples() if block.language == "console"} - NOT_FOR_MEMBERS.keys())


class Laptop:
    """What a `Reader` needs of a `Shell`. The hosts reach only each other, so no address is adapted."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.environment = hosts.environment("laptop")
        self.directory = Path(self.environment["HOME"])

    def adapt(self, text: str) -> str:
        """With TLS, an endpoint needs the `curl` line that its status shows."""
        call = 'TOKEN=$(cat token); eval "$(orch endpoint status greeter | grep ^curl)"'
        return text.replace('curl -H "Authorization: Bearer $(cat token)" $(cat url)', call)

    def launcher(self, directory: Path) -> list[str]:
        return [*self.hosts.enter("laptop"), "env", "-C", str(directory)]

    def jobs(self) -> list[dict[str, Any]]:
        code = "import json, orch; print(json.dumps(orch.connect().client.get('/v1/jobs').data))"
        return json.loads(self.hosts.run("laptop", f'python -c "{code}"'))


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    """Two nodes, because a guide starts a gang."""
    with fresh_hosts("a", "b", "laptop") as made:
        for host in ("b", "laptop"):
            made.run(host, "pip install orch-*.whl")
        follow(made, "ray start")
        for host in ("a", "b", "laptop"):  # as links, a guide's libraries would count as the member's own code
            made.add_all_packages(host)
        made.run("a", "scp -rp ~/.ray b:")
        made.run("b", 'eval "$(orch ray-env)"')
        made.run("b", "ray start --address=a:6379")
        made.run("a", "orch up -secure -option network_interface=eth0")  # without a default route, tasks get loopback
        yield made
        made.run("a", "orch down -stop-tasks")


@pytest.mark.parametrize("page", PAGES)
def test_a_member_gets_what_a_guide_shows(hosts: Hosts, page: str) -> None:
    """Each page has a team of its own, whose lists are empty at first."""
    team = page.removesuffix(".md")
    hosts.run("a", f"orch team create {team} && orch team invite {team} reader > invite && scp -rp invite laptop:")
    hosts.run("laptop", "orch context add invite")
    reader = Reader(Laptop(hosts), team)
    try:
        reader.follow(page)
    finally:
        hosts.run("a", f"orch team revoke {team} reader")
