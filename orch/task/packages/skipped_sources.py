"""Fails an installation for which pip could not read a source of packages that the run names.

pip skips such a source and succeeds, perhaps with the public namesake of a private package. The source may well work on
the submitter's machine, which has another network and its own logins. Only pip's log tells a failure from an absence.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path

from .installer import InstallFailed
from .requirements import local_path

_NOT_FETCHED = re.compile(r"Could not fetch URL (\S+): (.*) - skipping")
_NO_SUCH_PACKAGE = ("404", "403")
"""An index in a bucket, such as PyTorch's, responds with 403 for a package that it lacks."""
_QUOTED_ADDRESS = re.compile(r" (for|with) url: \S+")
"""The path of an index may be a token, so a message names only the server."""
_SERVER = re.compile(r"https?://(?:[^/]*@)?([^/]+)")


def check_paths(locations: Collection[str], directory: Path) -> None:
    """`locations` are the run's own indexes and links, and pip starts in `directory`. Raises: InstallFailed."""
    for location in locations:
        path = local_path(os.path.expanduser(location), directory)  # noqa: PTH111 - a URL is no Path
        if path is not None and not path.exists():
            raise InstallFailed(
                f"the run does not have {location}, a source of its packages. Name a directory of the upload by a "
                "relative path, or remove that source from the run and from your pip.conf"
            )


def check_log(log: str, locations: Collection[str]) -> None:
    """Only the run's own `locations` count, because many an image names a dead index. Raises: InstallFailed."""
    servers = {_server(location) for location in locations} - {""}
    for address, reason in _NOT_FETCHED.findall(log):
        server = _server(address)
        if server in servers and not reason.startswith(_NO_SUCH_PACKAGE):
            advice = "Make that source reachable from the nodes, or remove it from the run and from your pip.conf"
            if reason.startswith("401"):
                advice = "Put the login into the index's URL, because a run has neither your ~/.netrc nor your keyring"
            cause = _QUOTED_ADDRESS.sub("", reason)
            raise InstallFailed(f"pip has skipped {server}, and may choose other packages: {cause}. {advice}")


def _server(location: str) -> str:
    found = _SERVER.match(location)
    return found[1].lower() if found else ""
