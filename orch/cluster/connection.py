"""Joins a Ray cluster as a driver, with a clear error for each way in which that fails."""

from __future__ import annotations

import os
import socket
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.cluster.agent.local_ray import agent_environment
from orch.cluster.ray_job import check_not_joined, join_ray
from orch.cluster.ray_tls import Address, join_variables
from orch.common.rpc import ray_releases
from orch.common.rpc.ray_internals import Private, require
from orch.config.files import ConfigError, host_paths, load
from orch.model.errors import UserError

KNOCK_SECONDS: Final = 10.0
MAX_PORT: Final = 65_535
_REQUIREMENT: Final = f"orch needs Ray {ray_releases.OLDEST_RAY} or newer, and Python 3.14"
_VERSION_HELP: Final = (
    f"Install the same versions on all hosts. {_REQUIREMENT}. If pip replaced an older Ray when it installed orch, "
    "restart Ray on all hosts; or, to keep the cluster as it is and without orch, install the cluster's release of Ray "
    "again"
)
_TOKEN_HELP: Final = (
    "Copy the head's token to ~/.ray/auth_token (`ray get-auth-token` prints it there), or set RAY_AUTH_TOKEN_PATH, "
    "and set RAY_AUTH_MODE=token. If the cluster has no authentication, as with an older Ray, set "
    "RAY_AUTH_MODE=disabled instead"
)


def known_address() -> str:
    """The Ray cluster that `RAY_ADDRESS` names, or that `orch agent` or `ray start` joined on this host; else empty.

    The agent's variables, which locate the token, are added to the environment. Call this before Ray is imported.
    """
    if "RAY_ADDRESS" not in os.environ:
        with suppress(ConfigError):  # `up` reports it
            for name, value in agent_environment(load(host_paths()).host.data_dir).items():
                os.environ.setdefault(name, value)
    if (address := os.environ.get("RAY_ADDRESS", "auto")) not in ("auto", ""):
        return address
    temp = {"linux": os.environ.get("TMPDIR") or "/tmp", "darwin": "/tmp"}.get(sys.platform) or tempfile.gettempdir()
    try:
        return Path(os.environ.get("RAY_TMPDIR") or temp, "ray", "ray_current_cluster").read_text("utf-8").strip()
    except OSError, ValueError:
        return ""


def connect(address: str = "auto") -> None:
    """Join the running Ray cluster as a driver. Raises: UserError that says what to do."""
    if address == "auto":
        address = known_address() or address
    try:
        if address != "auto":
            head = head_address(address)
            socket.create_connection(head, timeout=KNOCK_SECONDS).close()  # Ray itself would retry for minutes
            os.environ.update(join_variables(head))
        if ray_releases.is_too_old():  # such a Ray would accept this driver, and fail later
            raise UserError(
                f"Ray {ray_releases.installed_ray()} on this host is too old: {_REQUIREMENT}. "
                "Upgrade and restart Ray on all hosts"
            )
        check_not_joined()
        require(Private.LOAD_CONFIG)("")  # Ray has read its variables already if the program imported it earlier
        join_ray(address)
    except UserError:
        raise
    except Exception as error:  # Ray's errors have no common class
        raise _explained(address, error) from error


class NoRayCluster(UserError):
    """Nothing responds at the address of Ray's head."""


def _explained(address: str, error: Exception) -> UserError:
    text = " ".join(str(error).split())
    cluster = "the Ray cluster on this host" if address == "auto" else f"the Ray cluster at {address}"
    if "Authentication" in type(error).__name__ or "token" in text.lower():
        return UserError(f"{cluster} rejected this token, or no token was found. {_TOKEN_HELP}")
    if "mismatch" in text.lower():
        return UserError(f"cannot join {cluster}: {text}. {_VERSION_HELP}")
    if isinstance(error, OSError):
        return NoRayCluster(
            f"no Ray cluster responds at {address!r}: run `ray start --head` on one host and "
            "`ray start --address=<that host>:6379` on the others, then `orch up` again; "
            "or try orch on this machine alone with `orch dev`. If the head has moved, set RAY_ADDRESS to its address"
        )
    return UserError(f"cannot join {cluster}: {text}")


def head_address(address: str) -> Address:
    """The host and the port of a Ray address. Raises: UserError."""
    if address.startswith("ray://"):
        raise UserError(
            f"{address} is a Ray Client address, which orch cannot use: run this command on a host of the Ray "
            "cluster, with the head's GCS address, such as 10.0.0.1:6379"
        )
    host, _, port = address.rpartition(":")
    if not host or "/" in host or not port.isdecimal() or int(port) > MAX_PORT:
        raise UserError(f"{address!r} is not a valid Ray address: write it like 10.0.0.1:6379")
    return host.strip("[]"), int(port)
