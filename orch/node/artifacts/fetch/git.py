"""Git repositories, cloned with the host's git but without the host's git configuration."""

from __future__ import annotations

import base64
import binascii
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from orch.common.platform import processes, users
from orch.node.artifacts.fetch.source import FetchFailed, Source
from orch.node.artifacts.fetch.web import Transient, with_retries

OPTIONS: Final = ("ref", "depth", "sshkey")
KNOWN_HOSTS_VARIABLE: Final = "ORCH_SSH_KNOWN_HOSTS"
PATH: Final = processes.SYSTEM_PATH
_TRANSIENT: Final = re.compile(r"error: (429|50[0234])|Failed to connect|Connection (refused|reset|timed)|early EOF")
_URL: Final = re.compile(r"\b[a-z]+://[^\s']+")


def known_hosts(environment: Mapping[str, str]) -> bytes:
    """The SSH host keys that this node trusts. Call it outside the sandbox."""
    paths = [environment.get(KNOWN_HOSTS_VARIABLE, "")]
    if not paths[0]:
        paths = ["/etc/ssh/ssh_known_hosts"]
        if user := users.find(str(users.current()[0])):
            paths.append(f"{user.home}/.ssh/known_hosts")
    return b"\n".join(Path(path).read_bytes() for path in paths if os.access(path, os.R_OK))


def clone(
    source: Source, directory: Path, *, headers: Mapping[str, str], insecure: bool, host_keys: bytes, authorities: str
) -> Path:
    """Check out a branch, tag or commit with its submodules. `authorities` replace git's CAs. Raises: FetchFailed."""
    ref, depth = source.options.get("ref", ""), source.options.get("depth", "")
    if ref.startswith("-"):
        raise FetchFailed("the option ref must name a branch, tag or commit, and cannot start with '-'")
    if depth and not (depth.isascii() and depth.isdecimal()):
        raise FetchFailed("the option depth must be a number of commits")
    shallow = ["--depth", depth] if int(depth or 0) else []
    environment = {
        "PATH": PATH,
        "HOME": str(directory),
        "GIT_TERMINAL_PROMPT": "0",
        "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_ALLOW_PROTOCOL": "http:https:ssh:git",
        "GIT_SSH_COMMAND": _ssh_command(source.options.get("sshkey", ""), directory, host_keys, insecure=insecure),
        **({"GIT_SSL_NO_VERIFY": "1"} if insecure else {}),
        **{name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")},
    }
    if authorities:
        _write_private(directory / "authorities.pem", authorities)
        environment["GIT_SSL_CAINFO"] = str(directory / "authorities.pem")
    url = _configure(source.url, headers, directory)
    target = directory / "repository"

    def attempt() -> None:
        shutil.rmtree(target, ignore_errors=True)
        branch = [f"--branch={ref}"] if ref and shallow else []
        _git(["clone", "--quiet", *shallow, *branch, "--", url, str(target)], directory, environment)
        if ref:
            _git(["checkout", "--quiet", ref, "--"], target, environment)
        if (target / ".gitmodules").exists():
            _git(["submodule", "--quiet", "update", "--init", "--recursive", *shallow], target, environment)

    with_retries(attempt)
    return target


def _git(arguments: list[str], directory: Path, environment: Mapping[str, str]) -> None:
    try:
        done = subprocess.run(
            ["git", "-c", "core.hooksPath=/dev/null", *arguments],
            cwd=directory, env=environment, capture_output=True, stdin=subprocess.DEVNULL, check=False,
        )  # fmt: skip
    except OSError as error:
        raise FetchFailed(f"cannot run git on this node: {error.strerror}") from None
    if done.returncode == 0:
        return
    reason = _URL.sub("<url>", done.stderr.decode(errors="replace").strip())[-500:]
    if "Host key verification failed" in reason:
        reason += " Add the host key to the node's known_hosts file (node option artifact.ssh_known_hosts_file)."
    raise (Transient if _TRANSIENT.search(reason) else FetchFailed)(f"git exited with {done.returncode}: {reason}")


def _configure(url: str, headers: Mapping[str, str], home: Path) -> str:
    """Put HTTP credentials in files, scoped to their origin, so that they stay out of process arguments.

    Returns the URL without them.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https"):
        return url
    login, _, host = parts.netloc.rpartition("@")
    origin, lines = f"{parts.scheme}://{host}", []
    if login:
        _write_private(home / ".git-credentials", f"{parts.scheme}://{login}{'' if ':' in login else ':'}@{host}\n")
        lines += ["[credential]", "helper = store"]
    if headers:  # git would send them to the target of a redirect too
        lines += [f"[http {_quoted(origin)}]", "followRedirects = false"]
        lines += [f"extraHeader = {_quoted(f'{name}: {value}')}" for name, value in headers.items()]
    _write_private(home / ".gitconfig", "\n".join([*lines, ""]))
    return parts._replace(netloc=host).geturl()


def _quoted(text: str) -> str:
    if not text.isprintable():
        raise FetchFailed("the source URL or a header is invalid")
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _ssh_command(key: str, home: Path, host_keys: bytes, *, insecure: bool) -> str:
    """How git runs ssh. `key` is a base64-encoded private key."""
    (home / "known_hosts").write_bytes(host_keys)
    options = [
        "BatchMode=yes",
        f"StrictHostKeyChecking={'accept-new' if insecure else 'yes'}",
        f'UserKnownHostsFile="{home}/known_hosts"',
    ]
    if key:
        try:
            text = base64.b64decode("".join(key.replace(" ", "+").split()), validate=True).decode()
        except binascii.Error, ValueError:
            raise FetchFailed("the option sshkey must be a base64-encoded private key") from None
        _write_private(home / "ssh-key", text.rstrip("\n") + "\n")
        options += ["IdentitiesOnly=yes", f'IdentityFile="{home}/ssh-key"']
    return shlex.join(["ssh", "-F", "/dev/null", *(f"-o{option}" for option in options)])


def _write_private(file: Path, text: str) -> None:
    file.touch(0o600)
    file.write_text(text)
