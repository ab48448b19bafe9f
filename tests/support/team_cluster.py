"""Fresh hosts under `ray start` and `orch up -secure`, and a member of a team who serves from a laptop."""

import json
import re
import secrets
import ssl
import sys
from contextlib import contextmanager, redirect_stdout, suppress

import psutil

from tests.support.fresh_hosts import fresh_hosts

INGRESS, RELAY = "orch.server.serving.ingress", "orch.node.serving.relay"


def _matching(pids, text):
    found = []
    for pid in pids:
        with suppress(psutil.Error):
            if text in " ".join((process := psutil.Process(pid)).cmdline()):
                found.append(process)
    return found


def processes(net, host, text):
    """The processes in the host's network that have `text` in their command lines."""
    return _matching(net.pids(host), text)


class Team:
    """The member works in `project`. The operator works on the first of the `servers`."""

    def __init__(self, hosts, servers):
        self.hosts, self.net, self.servers = hosts, hosts.net, servers
        self.project = hosts.root / "laptop/home/project"
        self.project.mkdir()

    def run(self, host, command):
        with redirect_stdout(sys.stderr):  # a benchmark's stdout has only figures
            return self.hosts.run(host, command)

    def operator(self, command):
        return self.run(self.servers[0], command)

    def member(self, command):
        """Only the command's stdout."""
        self.run("laptop", f"cd project; {command} > ../stdout")
        return self.project.with_name("stdout").read_text().strip()

    def start(self):
        """Start Ray and orch, also after the loss of Ray. No default route selects the hosts' interface."""
        for host in self.servers:
            join = f"--address={self.net.address(self.servers[0])}:6379"
            role = "--head --include-dashboard=false" if host == self.servers[0] else join
            self.run(host, f"ray start {role} --object-store-memory=80000000")
        self.operator(f"orch up -secure -servers {len(self.servers)} -option network_interface=eth0")

    def join(self, team):
        """The laptop acts for this new team from now on."""
        self.operator(f"orch team create {team} && orch team invite {team} member > invite && scp -rp invite laptop:")
        self.member("orch context add ../invite")

    def access(self, endpoint):
        """A new token, and a TLS context that has only the CA of the printed curl line."""
        authority = re.search(r"--cacert (\S+)", self.member(f"orch endpoint status {endpoint}"))[1]
        return self.member(f"orch endpoint token {endpoint} caller"), ssl.create_default_context(cafile=authority)

    def api(self, path):
        return json.loads(self.member(f"orch operator api '/v1/{path}?namespace=vision'"))

    def running(self, text, *hosts):
        """Like `processes`, by default of all servers. A process in a replica's network is found by its path."""
        found = set()
        for host in hosts or self.servers:
            own = _matching(psutil.pids(), f"{self.hosts.root}/{host}/venv/")
            found.update(_matching({*self.net.pids(host), *(process.pid for process in own)}, text))
        return list(found)


@contextmanager
def team_cluster(*servers, others=()):
    """The team is `vision`. Nothing runs on the `others`."""
    with fresh_hosts(*servers, "laptop", *others) as hosts:
        team, ray_token = Team(hosts, servers), secrets.token_hex(32)
        for host in (*servers, "laptop"):
            team.run(host, "pip install --no-deps orch-*.whl")
        for host in servers:
            team.run(host, f"export RAY_AUTH_TOKEN={ray_token} ORCH_CLOUD_METADATA_URL=off")
            team.run(host, 'eval "$(orch ray-env)"')
        team.start()
        team.join("vision")
        try:
            yield team
        finally:
            if team.running("raylet") and team.running(INGRESS):
                team.operator("orch down -stop-tasks || true")
            for process in team.running("", *servers, *others):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
