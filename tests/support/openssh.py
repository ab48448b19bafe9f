"""OpenSSH's real clients, kept from the files of the account that runs the tests."""

import os
import shlex
from pathlib import Path

from tests.support.programs import program


def with_own_ssh_config(environment: dict[str, str]) -> dict[str, str]:
    """An environment whose ssh, scp and sftp read `$HOME/.ssh/config`. OpenSSH itself ignores HOME."""
    directory = Path(environment["HOME"], ".ssh")
    (directory / "bin").mkdir(parents=True)
    (directory / "config").write_text("BatchMode yes\nIdentityAgent none\nIdentityFile none\nPubkeyAuthentication no\n")
    for name in ("ssh", "scp", "sftp"):
        wrapper = directory / "bin" / name
        wrapper.write_text(f'#!/bin/sh\nexec {shlex.join([program(name), "-F", str(directory / "config")])} "$@"\n')
        wrapper.chmod(0o755)
    return {**environment, "PATH": f"{directory / 'bin'}{os.pathsep}{environment['PATH']}"}
