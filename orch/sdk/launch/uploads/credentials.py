"""Which files hold credentials, and so stay on the user's machine. Runs and named data share this rule."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from orch.sdk.client.contexts import INVITATION_BEGIN
from orch.sdk.launch.transfers import listed
from orch.sdk.launch.uploads.git_state import checkout_of, git_names

CREDENTIALS: Final = "untracked credential files"
INVITATIONS: Final = "invitations, which hold a token"
ENV_FILES: Final = "env files, whose variables the run gets"
_PASSING: Final = "to pass a file's variables to a run, use -env-file FILE"
_INCLUDING: Final = "to upload a file, use -include FILE or include=[FILE]"
_NAMES: Final = re.compile(
    r"\.(env|envrc|flaskenv|secrets?)([-_.].+)?|id_(rsa|dsa|ecdsa|ed25519)([-_.].+)?|[._]netrc"
    r"|\.(npmrc|pypirc|pgpass|my\.cnf|htpasswd|git-credentials|dockercfg|s3cfg|boto|vault-token|databrickscfg)"
    r"|\.(terraformrc|modal\.toml|comet\.config)|rclone\.conf|kaggle\.json|kubeconfig(\.ya?ml)?"
    r"|\.?credentials|(.*[-_.])?(credentials|secrets?)\.(json|toml|ya?ml|ini)|credentials\.tfrc\.json"
    r"|(service[-_]?account|client_secret).*\.json|token\.json"
)
_FIRST: Final = (".", "_", "id_", "credentials", "kubeconfig", "rclone")
_LAST: Final = (".json", ".toml", ".yaml", ".yml", ".ini")
"""Each of `_NAMES` starts or ends so, which is much faster to test."""
_SUFFIXES: Final = (
    ".env",
    ".pem",
    ".key",
    ".p12",
    ".pfx",
    ".ppk",
    ".jks",
    ".keystore",
    ".kubeconfig",
    ".tfstate",
    ".tfvars",
)
_PATHS: Final = (
    "/.docker/config.json", "/.kube/config", "huggingface/token", "huggingface/stored_tokens", "/.config/gh/hosts.yml",
    "/.ray/auth_token", "/ray-token",
)  # fmt: skip
_COPIES: Final = ("~", ".bak", ".backup", ".old", ".orig", ".new", ".save")
"""The endings of a file's copies, as editors and people make them."""
_ENDINGS: Final = (*_SUFFIXES, *_PATHS)
_PUBLIC: Final = re.compile(
    r"(.*[-_.])?((example|sample|template)([-_.].+)?|(ca|cacert|ca-bundle|chain|fullchain|pub|public)\.pem)"
    r"|.*\.(pub|dist|py)"
)
"""Templates, certificates of authorities, public keys and code."""
_INVITATION_BYTES: Final = 64 << 10


def is_named_like_credentials(path: str) -> bool:
    """`path` has `/` as its separator."""
    path = "/" + path.lower().replace("#", "")  # Emacs saves `#.env#`
    if path.endswith(_COPIES):
        path = path.rstrip("~") if path.endswith("~") else path.rpartition(".")[0]
    name = path.rpartition("/")[2]
    is_suspect = (
        path.endswith(_ENDINGS)
        or "/.ssh/" in path
        or "/orch/contexts/" in path
        or "/.local/state/orch/" in path  # the data of `orch dev` has its secrets and their key
        or ((name.startswith(_FIRST) or name.endswith(_LAST)) and _NAMES.fullmatch(name) is not None)
    )
    return is_suspect and not _PUBLIC.fullmatch(name)


def untracked(files: Mapping[str, Path]) -> list[str]:
    """The names of the files whose content no repository tracks. Raises: BadRequest."""
    checkout_at = functools.cache(checkout_of)

    @functools.cache
    def tracked_in(top: Path) -> set[bytes]:
        return set(git_names(top, "ls-files", "-z") or ())

    def is_tracked(path: Path) -> bool:
        top = checkout_at(path.parent)
        return top is not None and os.fsencode(path.relative_to(top).as_posix()) in tracked_in(top)

    return [name for name, path in files.items() if not is_tracked(path.resolve())]


def is_invitation(path: str, name: str) -> bool:
    """The user chooses an invitation's name, so the content decides. Raises: OSError."""
    if not (name.endswith(".orch") or name.startswith("invit")):
        return False
    with Path(path).open("rb") as file:
        return INVITATION_BEGIN.encode() in file.read(_INVITATION_BYTES).replace(b"\0", b"")  # also in UTF-16


def not_uploaded(reason: str, names: Sequence[str], *, suggests_env_file: bool = False) -> str:
    """The line that tells the user what stays behind."""
    line = f"Not uploaded ({reason}): {listed(names)}"
    if reason == CREDENTIALS and suggests_env_file:
        line += f"; {_PASSING}"
    return f"{line}; {_INCLUDING}" if reason in (CREDENTIALS, ENV_FILES) else line
