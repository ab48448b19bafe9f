"""What OpenSSH's client needs to reach a run: host names, options and a host key."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from orch.cli.failure import Failure
from orch.common.platform import WINDOWS
from orch.common.platform.private_files import write_private
from orch.sdk.client.contexts import Contexts

if TYPE_CHECKING:
    import asyncssh

OWN_FAILURE: Final = 255
"""The exit code of `ssh` for its own errors."""
DOMAIN: Final = ".orch"
_HOST: Final = re.compile(rf"(?:rank([0-9]{{1,9}})\.)?(.+){re.escape(DOMAIN)}")


def host_of(run: str, rank: int) -> str:
    """The host name of a run, such as `train.orch` or `rank1.train.orch`."""
    name = re.sub(r"[^A-Za-z0-9_.]+", "-", run).strip("-") or "run"
    return f"rank{rank}.{name}{DOMAIN}" if rank else name + DOMAIN


def run_of(word: str) -> tuple[str, int | None]:
    """The run that a word names, and the rank if the word is a host name with a rank."""
    match = _HOST.fullmatch(word)
    if match is None:
        return word, None
    return match[2], int(match[1]) if match[1] else None


def client_options(environment: Mapping[str, str], proxy: Sequence[str], run: str | None) -> dict[str, str]:
    """The options for a client that starts `proxy` with the run, or else with the host name that its user has typed."""
    words = proxy if run is None else [*proxy, "--", run]
    line = _literal(subprocess.list2cmdline(words) if WINDOWS else shlex.join(words))
    return {
        "ProxyCommand": f"{line} -- %n" if run is None else line,  # `%h` would be in lower case
        "UserKnownHostsFile": '"{}"'.format(_literal(_known_hosts(environment).as_posix()).replace('"', '\\"')),
    }


def _literal(text: str) -> str:
    return text.replace("%", "%%")


def _known_hosts(environment: Mapping[str, str]) -> Path:
    return Contexts(environment).directory.absolute().with_name("ssh") / "known_hosts"


def host_key(environment: Mapping[str, str]) -> asyncssh.SSHKey:
    """The user's own host key, which is made at its first use and entered for all hosts in orch's `known_hosts`.

    The server is the client's child process, so the key only has to keep clients from asking. Raises: Failure.
    """
    import asyncssh

    known_hosts = _known_hosts(environment)
    path = known_hosts.with_name("host_key")
    try:
        if not path.exists():
            made = asyncssh.generate_private_key("ssh-ed25519").export_private_key()
            write_private(path, made.decode(), keeps_existing=True)  # an editor opens several connections at once
        key = asyncssh.read_private_key(path)
        entry = b"* " + key.export_public_key()
        if not known_hosts.exists() or known_hosts.read_bytes() != entry:
            write_private(known_hosts, entry.decode())
    except OSError as error:
        problem = f"cannot keep the SSH host key in {path.parent}: {error.strerror}"
        raise Failure(f"Error: {problem}. XDG_CONFIG_HOME selects another directory") from None
    except asyncssh.KeyImportError:
        raise Failure(f"Error: the SSH host key {path} is damaged. Delete it, and orch makes another") from None
    return key
