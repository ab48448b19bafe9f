"""A packet capture between the hosts of a new cluster shows nothing that the cluster carries."""

from __future__ import annotations

import json
import re
import secrets

import pytest

from orch.common.owner import owner_secret
from tests.support.capture import capture
from tests.support.fresh_hosts import Hosts, fresh_hosts
from tests.support.manual.examples import example
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

AGENT = """
advertise {{ rpc = "{address}" }}
server {{ enabled = {is_server} }}
client {{
  enabled = true
  servers = {servers}
}}
"""
MODEL = """
import http.server, os

class Model(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.path.upper().encode())

http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Model).serve_forever()
"""
SMALL = "-cpus 0.05 -memory 200MiB"


def follow_readme(hosts: Hosts) -> str:
    """The manual's copy of the README's commands, without the host `c`. Returns Ray's token."""
    for line in example("deployment.md", "ray start").splitlines():
        prompt, command = line.split("$ ", 1)
        for host in "ab" if prompt == "all" else prompt.strip("c"):
            hosts.run(host, re.sub(r" && scp .* c:", "", command))
    return (hosts.root / "a/home/.ray/auth_token").read_text().strip()


def start_agents(hosts: Hosts) -> str:
    token = secrets.token_hex(32)
    for host, servers in (("a", []), ("b", ["a"])):
        values = {"address": hosts.net.address(host), "is_server": json.dumps(not servers)}
        hosts.run(host, "pip install --no-deps orch-*.whl")
        hosts.write(host, "/etc/orch/ray-token", token)
        hosts.write(host, "/etc/orch/host.hcl", AGENT.format(servers=json.dumps(servers), **values))
        hosts.run(host, "setsid -f orch agent -config /etc/orch > agent.log 2>&1")
    wait_until(
        lambda: hosts.run("a", "orch node status; sleep 2", code=None).count(" ready") == 2, "nodes", timeout=240
    )
    return token


@pytest.mark.parametrize("start", [follow_readme, start_agents])
def test_a_capture_shows_no_token_log_line_upload_or_request(start) -> None:
    upload, prompt, canary = (secrets.token_hex(16) for _ in range(3))
    with fresh_hosts("a", "b") as hosts:
        with capture(hosts.net) as packets:
            for host in "ab":  # without a default route, replicas would get loopback
                hosts.write(host, "/etc/orch/network.hcl", 'client { network_interface = "eth0" }')
            ray_token = start(hosts)
            hosts.run("a", "orch node eligibility -disable -self")  # all work runs on the host without a server
            for host in "ab":
                hosts.run(host, "mkdir project")
                hosts.write(host, "project/model.py", MODEL)
                hosts.write(host, "project/notes", upload)
            assert upload.upper() in hosts.run("a", f"cd project; orch run {SMALL} -- sh -c 'tr a-f A-F < notes'")
            assert "complete" in hosts.run("b", "orch job status")
            hosts.run("b", f"cd project; orch serve -name m {SMALL} model.py")
            model_token = hosts.run("b", "orch endpoint token m test 2> /dev/null").strip()
            ask = f"curl -sS -m 60 -H 'Authorization: Bearer {model_token}' http://127.0.0.1:4656/default/m/{prompt}"
            wait_until(lambda: prompt.upper() in hosts.run("a", ask), "the ingress to know the token")
            in_new_shell = "env -i HOME=$HOME PATH=$PATH TMPDIR=$TMPDIR orch doctor"
            assert "Ray requires a token" in hosts.run("b", in_new_shell, code=None)
            hosts.run("a", f"echo {canary} > /dev/udp/b/9")
        hosts.run("a", "orch down -stop-tasks")
    hidden = {
        "Ray's token": ray_token,
        "an ACL token": owner_secret(ray_token),
        "an endpoint's token": model_token,
        "an upload": upload,
        "a log line": upload.upper(),
        "a request": prompt,
        "a response": prompt.upper(),
        "any HTTP": "HTTP/1.",
    }
    assert packets.showing(canary), "the capture sees plain text"
    assert {what: ends for what, text in hidden.items() if (ends := packets.showing(text))} == {}
