"""Checks settings against the host that is to use them. Runs on that host, before anything is started."""

from __future__ import annotations

import errno
import shutil
import socket
import tempfile
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import psutil
from msgspec.structs import replace

from orch.common.limits.deadlines import PathHangs, responds, within_deadline
from orch.common.platform import WINDOWS
from orch.config.settings.address_templates import resolve_address
from orch.config.settings.node_options import check_options
from orch.config.settings.records import ClusterSettings
from orch.model.errors import UserError
from orch.model.options.node import NETWORK_INTERFACE
from orch.model.options.server import INGRESS_CERT_FILE, KEYRING_FILE
from orch.model.volumes.volume import ClientHostVolume
from orch.node.fs.disk_health import STALL_SECONDS
from orch.node.networking.host_networks import addresses_of
from orch.server.options import check_server_options, is_tls_on

MAX_PORT: Final = 65_535
RELEASE_SECONDS: Final = 3.0
"""How long a server that was just stopped may still hold its port."""


def check_host(
    settings: ClusterSettings, is_server: bool, is_node: bool, needs_port: bool
) -> tuple[ClusterSettings, list[str]]:
    """The settings with address templates resolved and missing host volumes left out, and warnings.

    Raises: UserError.
    """
    settings = replace(
        settings, http_host=resolve_address(settings.http_host), http_advertise=resolve_address(settings.http_advertise)
    )
    _check_writable(Path(settings.data_dir))
    if is_server:
        _check_server(settings, needs_port)
    if not is_node:
        return settings, []
    _check_files_respond(settings.node_options)
    check_options(settings.node_options)
    interface = resolve_address(NETWORK_INTERFACE.text(settings.node_options))
    if interface and interface not in (interfaces := psutil.net_if_addrs()):
        raise UserError(f'network_interface "{interface}" does not exist; there are {", ".join(sorted(interfaces))}')
    with ThreadPoolExecutor(len(settings.host_volumes) or 1) as threads:  # one dead file server takes one deadline
        found = list(zip(settings.host_volumes, threads.map(_exists, settings.host_volumes), strict=True))
    missing = [volume for volume, exists in found if exists is False]
    warnings = [f'host_volume "{volume.name}" is not offered: {volume.path} does not exist' for volume in missing]
    warnings += [
        f'tasks that mount host_volume "{volume.name}" will wait: the file system of {volume.path} does not respond'
        for volume, exists in found
        if exists is None
    ]
    for network in settings.host_networks:
        if not addresses_of((network,)):
            warnings.append(f'host_network "{network.name}" is not offered: no address of this host matches it')
    return replace(settings, host_volumes=tuple(one for one in settings.host_volumes if one not in missing)), warnings


def _exists(volume: ClientHostVolume) -> bool | None:
    """None while the volume's file system hangs."""
    try:
        return within_deadline(volume.path, Path(volume.path).exists)
    except PathHangs:
        return None


def _check_files_respond(options: Mapping[str, str]) -> None:
    """Certificates, keys and tokens are read at the start, and nothing can stand in for them."""
    for name, path in sorted(options.items()):
        if name.endswith(("_file", "ca_path")) and Path(path).is_absolute() and not responds(path):
            raise UserError(f"{name}: the file system of {path} does not respond; repair the mount, or move the file")


def _check_writable(directory: Path) -> None:
    def write() -> None:
        existing = next(one for one in (directory, *directory.parents) if one.exists())
        tempfile.TemporaryFile(dir=existing).close()

    try:
        within_deadline(directory, write, seconds=2 * STALL_SECONDS)
    except PathHangs as error:
        raise UserError(f"cannot write to the data directory: {error}; repair the disk or the mount") from None
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):  # orch runs on a full disk, and reports it
            raise UserError(
                f"cannot write to the data directory {directory}: {error.strerror}; "
                "run Ray as a user who can, or choose another directory with -data-dir"
            ) from error


def _check_server(settings: ClusterSettings, needs_port: bool) -> None:
    _check_files_respond(settings.server_options)
    check_server_options(settings.server_options)
    if keyring_file := KEYRING_FILE.text(settings.server_options):
        from orch.common.storage.keyring import read_master

        read_master(keyring_file)
    if is_tls_on(settings.server_options) or INGRESS_CERT_FILE.text(settings.server_options):
        from orch.server.api.connections.tls import check_files

        check_files(settings.server_options)
    check_port(settings.http_host, settings.http_port if needs_port else 0, timeout=RELEASE_SECONDS)


def check_master_key(server_dir: str, keyring_file: str) -> None:
    """Check that a keyring file unwraps the root keys on a server's disk. Raises: UserError, StorageError."""
    from orch.common.storage.keyring import Keyring, read_master
    from orch.config.settings.disk_state import read_state

    keyring, directory = Keyring(read_master(keyring_file)), Path(server_dir)
    with tempfile.TemporaryDirectory(prefix="key-check-", dir=directory) as copy:  # a running server locks its log
        for part in (directory / "log", directory / "snapshots"):
            if part.exists():
                shutil.copytree(part, Path(copy, part.name))
        keys = tuple(read_state(Path(copy)).root_keys())
    if not all(keyring.can_unwrap(key) for key in keys):
        subject = f"the keyring file {keyring_file}" if keyring_file else "a server without a keyring file"
        raise UserError(
            f"{subject} cannot unwrap the stored root keys, so variables would be unreadable. To change the master "
            "key, pass a file with the new key and then the current key, and run `orch operator root keyring rotate`"
        )


def check_port(host: str, port: int, *, timeout: float = 0.0) -> None:
    """Check that the API can listen at an address; port 0 checks only the host. Raises: UserError."""
    if not 0 <= port <= MAX_PORT:
        raise UserError(f"the HTTP API cannot listen on port {port}: ports are numbers up to {MAX_PORT}")
    deadline = time.monotonic() + timeout
    while True:
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not WINDOWS)  # there it shares the port
                probe.bind((host, port))
            return
        except OSError as error:
            if error.errno not in (errno.EADDRINUSE, errno.EACCES):
                raise UserError(
                    f"the HTTP API cannot listen on {host}: {error.strerror}. "
                    "Set -http-host (or bind_addr) to an address of this host, or to 0.0.0.0"
                ) from error
            if time.monotonic() >= deadline:
                raise UserError(
                    f"the HTTP API cannot listen on {host}:{port}: {error.strerror}. "
                    "Choose another port with -http-port, or stop the program that uses it"
                ) from error
        time.sleep(0.1)
