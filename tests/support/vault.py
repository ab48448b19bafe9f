"""A real Vault for tests: a process on a free port, whose data outlives it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

import pytest

from tests.support.ports import free_port
from tests.support.wait import TIMEOUT, wait_until

INSTALLED: Final = Path(__file__).parents[2] / ".venv" / "programs" / "bin" / "vault"
"""Where `scripts/setup.sh --test` installs Vault if the host lacks it."""


def vault_program() -> str:
    """Path of the Vault binary. If it is missing the test is skipped, or fails in CI."""
    found = shutil.which("vault") or (str(INSTALLED) if INSTALLED.exists() else "")
    if not found:
        tell = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        tell("there is no vault: `scripts/setup.sh --test` installs it where micromamba is")
    return found


class RealVault:
    """One Vault server. `call` sends requests as its operator."""

    def __init__(self, directory: Path) -> None:
        self.program = vault_program()
        self.folder = directory
        self.address = f"http://127.0.0.1:{free_port()}"
        self._key = self._token = ""
        self._process: subprocess.Popen[bytes] | None = None
        config = {
            "storage": {"file": {"path": str(directory / "data")}},
            "listener": {"tcp": {"address": self.address.removeprefix("http://"), "tls_disable": True}},
            "api_addr": self.address,
            "disable_mlock": True,
        }
        (directory / "config.json").write_text(json.dumps(config))

    def start(self) -> None:
        """Start the server, or restart it with the same data."""
        with (self.folder / "log").open("ab") as log:
            command = [self.program, "server", f"-config={self.folder / 'config.json'}"]
            self._process = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        wait_until(self._answers, "vault")
        if not self._key:
            made = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
            self._key, self._token = made["keys"][0], made["root_token"]
        self.unseal()

    def _answers(self) -> bool:
        try:
            return "sealed" in self.call("GET", "sys/seal-status")
        except URLError, OSError:
            return False

    def unseal(self) -> None:
        """Unseal the server after a start, or after `sys/seal`."""
        self.call("PUT", "sys/unseal", {"key": self._key})
        wait_until(self._is_active, "vault to be active")

    def _is_active(self) -> bool:
        try:
            self.call("GET", "sys/health")
        except HTTPError:
            return False
        return True

    def kill(self) -> None:
        """Kill the server."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def call(self, method: str, path: str, body: Any = None, *, token: str = "") -> Any:
        """One request to `/v1/PATH`. Raises: HTTPError."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"X-Vault-Token": token or self._token}
        with urlopen(Request(f"{self.address}/v1/{path}", data, headers, method=method), timeout=TIMEOUT) as response:
            return json.loads(response.read() or b"{}")
