"""`dev`: a whole cluster, with its own Ray, in this process tree."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from orch.actors.hosts.host_calls import in_this_process
from orch.actors.hosts.host_checks import check_port
from orch.cluster.changes import KEYRING, Changes
from orch.cluster.dev_ray.home import DATA, clear_homes, temporary_home
from orch.cluster.dev_ray.kept_data import SECRET_FILE, claimed, kept_directory, kept_secret, stored_names
from orch.cluster.dev_ray.own_ray import private_ray, set_ray_environment
from orch.cluster.ray_job import check_not_joined, environment
from orch.cluster.shutdown import down
from orch.cluster.startup import Running, up
from orch.common.owner import SECRET_FILE_VARIABLE, read_token
from orch.common.platform.private_files import write_private
from orch.config.files import Setting
from orch.config.files.loader import HOST_VARIABLE
from orch.config.settings.address_templates import resolve_address
from orch.config.settings.records import ClusterSettings
from orch.model.errors import UserError
from orch.model.options.server import ACL_ENABLED, INGRESS_CERT_FILE
from orch.sdk.client.owner import dev_file
from orch.server.options import is_tls_on


@contextmanager
def dev(
    settings: ClusterSettings | None = None,
    *,
    data_dir: str = "",
    temporary: bool = False,
    has_fake_nodes: bool = False,
) -> Iterator[Running]:
    """A cluster on loopback that ignores `/etc/orch`. Its tasks stop at the end, and its data stays unless `temporary`.

    A `data_dir` always keeps the data, and also the settings and the running tasks.
    """
    check_not_joined()
    set_ray_environment()
    settings = settings or ClusterSettings()
    check_port(resolve_address(settings.http_host), settings.http_port)
    if is_tls_on(settings.server_options) or INGRESS_CERT_FILE.text(settings.server_options):
        from orch.server.api.connections.tls import check_files

        check_files(settings.server_options)
    clear_homes(_for_dev(settings, Path()).node_options)
    address = {name: Setting(value=str(getattr(settings, name)), source="dev") for name in ("http_host", "http_port")}
    kept = None if data_dir or temporary else kept_directory(settings, has_fake_nodes=has_fake_nodes)
    with temporary_home() as home, claimed(kept or Path(data_dir or home / DATA).absolute()) as directory:
        settings = _for_dev(settings, directory)
        # A flag lasts for one start, but the stored keys stay encrypted with their keyring file.
        unset = tuple(stored_names(kept) - {KEYRING}) if kept else ()
        handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
        ray_dir = home / "ray"
        ray_dir.mkdir(0o700)
        variables = {HOST_VARIABLE: "", SECRET_FILE_VARIABLE: str(directory / SECRET_FILE)}
        with (
            _shared_secret(settings.http_port, kept_secret(directory)) as share,
            private_ray(ray_dir, variables) as own,
        ):
            try:
                for number, handler in handlers.items():  # Ray installs handlers that exit at once
                    signal.signal(number, handler)
                with environment(own.variables), in_this_process():
                    running = up(settings, changes=Changes(flags=address, unset=unset), checks_ray=False)
                share()  # a start at the same time, which has lost the port, may have replaced the file
                if own.forks is not None:
                    own.forks.stop_forking()
                yield running
            finally:
                down(stop_tasks=not data_dir)


@contextmanager
def _shared_secret(port: int, secret: str) -> Iterator[Callable[[], None]]:
    """Let this user's other commands find the owner's secret by the port, wherever the data is.

    Yields a function that writes the secret again.
    """
    path = dev_file(os.environ, port)

    def share() -> None:
        try:
            write_private(path, secret)
        except OSError as error:
            raise UserError(
                f"cannot store the cluster's token in {path.parent}: {error.strerror}. "
                "XDG_CONFIG_HOME selects another directory"
            ) from None

    share()
    try:
        yield share
    finally:
        with suppress(FileNotFoundError):
            if read_token(path) == secret:
                path.unlink()


def _for_dev(settings: ClusterSettings, directory: Path) -> ClusterSettings:
    node = {"driver.raw_exec.enable": "1", **settings.node_options}
    server = {"enable_debug": "1", ACL_ENABLED.name: "1", **settings.server_options}
    return replace(settings, data_dir=str(directory), servers=1, node_options=node, server_options=server)
