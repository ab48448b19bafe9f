"""A real Consul agent on free ports, which loses all its state when it exits."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.ports import free_port
from tests.support.wait import TIMEOUT, wait_until

PROGRAMS: Final = Path(__file__).parents[2] / ".venv" / "programs" / "bin"
"""Where `scripts/setup.sh --test` installs programs that the host lacks."""


def consul_program() -> str:
    """Path of the Consul binary. If it is missing the test is skipped, or fails in CI."""
    found = shutil.which("consul", path=f"{os.environ.get('PATH', '')}{os.pathsep}{PROGRAMS}")
    if found is None:
        tell = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        tell("there is no consul: `scripts/setup.sh --test` installs it where micromamba is")
        raise AssertionError("unreachable")
    return found


class TestConsul:
    """An agent that can be stopped and restarted at the same address, with empty state.

    `config` is additional configuration; `token` is the ACL token for the test's requests.
    """

    __test__ = False

    def __init__(self, config: str = "", token: str = "", grpc_port: int = -1) -> None:
        self._grpc_port = grpc_port
        self.port = free_port()
        self.options = {"consul.address": f"127.0.0.1:{self.port}"}
        """Options for a node that uses this agent."""
        self._config = config
        self._token = token
        self._ports = [free_port() for _ in range(2)]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        serf, server = self._ports
        ports = (f"-http-port={self.port}", f"-serf-lan-port={serf}", f"-server-port={server}")
        unused = ["-dns-port=-1", f"-grpc-port={self._grpc_port}", "-serf-wan-port=-1"]
        if b"-grpc-tls-port" in subprocess.run([consul_program(), "agent", "-h"], capture_output=True).stdout:
            unused.append("-grpc-tls-port=-1")  # since 1.14
        unused.append("-hcl=disable_update_check = true")
        more = ("-hcl", self._config) if self._config else ()
        self._process = subprocess.Popen(
            [consul_program(), "agent", "-dev", "-bind=127.0.0.1", *ports, *unused, *more],
            stdout=subprocess.DEVNULL,
        )
        wait_until(lambda: self.ask("status/leader"), "Consul's leader")
        wait_until(lambda: self.ask("catalog/nodes"), "Consul's catalogue")

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def ask(self, path: str, body: object = None) -> Any:
        """Send a request to the agent's API. Returns the response, or None if there is none."""
        data = body.encode() if isinstance(body, str) else None if body is None else json.dumps(body).encode()
        method = "GET" if body is None else "PUT"
        address = f"http://127.0.0.1:{self.port}/v1/{path}"
        request = urllib.request.Request(address, data, {"X-Consul-Token": self._token}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                return json.load(response)
        except OSError, ValueError:
            return None

    def service(self, name: str) -> list[dict[str, Any]]:
        """Instances of a service in the catalog, with their checks."""
        return self.ask(f"health/service/{name}") or []

    def status(self, name: str) -> str:
        """The worst status of a service's own checks; "" if it has none."""
        found = {check["Status"] for one in self.service(name) for check in one["Checks"] if check["ServiceID"]}
        return next((status for status in ("critical", "warning", "passing") if status in found), "")


@contextmanager
def consul(config: str = "", token: str = "", grpc_port: int = -1) -> Iterator[TestConsul]:
    """Run an agent for the duration of the `with` block."""
    agent = TestConsul(config, token, grpc_port)
    try:
        agent.start()
        yield agent
    finally:
        agent.kill()
