"""The credentials with which a node pulls an image."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from docker import APIClient, auth
from docker.errors import DockerException

from orch.common.limits.deadlines import within_deadline


class Credentials(NamedTuple):
    """The node's sources of credentials: a file in the format of Docker's `config.json`, and a credential helper."""

    file: str = ""
    helper: str = ""

    def header(self, client: APIClient, repository: str, login: Mapping[str, str] | None) -> str:
        """The HTTP header with the task's login, or else the first that the node has. Raises: DockerException."""
        registry, _ = auth.resolve_repository_name(repository)
        if not login and self.file:
            login = _read(self.file).resolve_authconfig(registry)
        if not login and self.helper:
            login = auth.AuthConfig({"credsStore": self.helper}).resolve_authconfig(registry)
        value = auth.encode_header(login) if login else auth.get_config_header(client, registry)
        return f"X-Registry-Auth: {value.decode()}\r\n" if value else ""


def _read(file: str) -> auth.AuthConfig:
    """Read for each pull, since tokens are rotated. The library would silently use another file if this is missing."""
    try:
        found = json.loads(within_deadline(file, Path(file).read_bytes))
        stores = {key: found[key] for key in ("credsStore", "credHelpers") if found.get(key)}
        return auth.AuthConfig({"auths": auth.parse_auth(found.get("auths") or {}, raise_on_error=True), **stores})
    except OSError as error:
        raise DockerException(f"cannot read {file}: {error.strerror}") from None
    except ValueError, AttributeError, TypeError:
        raise DockerException(f"{file} is not in the format of Docker's config.json") from None
