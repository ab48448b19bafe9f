"""`dev`: a whole cluster, with its own Ray, in this process tree."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from orch.actors.hosts.host_calls import in_this_process
from orch.actors.hosts.host_checks import check_port
from orch.cluster.changes import Changes
from orch.cluster.dev_ray.home import DATA, clear_homes, temporary_home
from orch.cluster.dev_ray.own_ray import private_ray, set_ray_environment
from orch.cluster.ray_job import check_not_joined, environment
from orch.cluster.shutdown import down
from orch.cluster.startup import Running, up
from orch.common.storage.data_dir import own_directory
from orch.config.files import Setting
from orch.config.files.loader import HOST_VARIABLE
from orch.config.settings.address_templates import resolve_address
from orch.config.settings.records import ClusterSettings
from orch.model.options.server import INGRESS_CERT_FILE
from orch.server.options import is_tls_on


@contextmanager
def dev(settings: ClusterSettings | None = None, *, data_dir: str = "") -> Iterator[Running]:
    """A cluster on loopback that ignores `/etc/orch`. At the end it is removed with all its tasks.

    With a `data_dir`, state, settings and running tasks are kept for the next start.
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
    with temporary_home() as home:
        settings = _for_dev(settings, own_directory(Path(data_dir or home / DATA).absolute(), mode=0o711))
        handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
        ray_dir = home / "ray"
        ray_dir.mkdir(0o700)
        with private_ray(ray_dir, {HOST_VARIABLE: ""}) as own:
            try:
                for number, handler in handlers.items():  # Ray installs handlers that exit at once
                    signal.signal(number, handler)
                with environment(own.variables), in_this_process():
                    running = up(settings, changes=Changes(flags=address), checks_ray=False)
                if own.forks is not None:
                    own.forks.stop_forking()
                yield running
            finally:
                down(stop_tasks=not data_dir)


def _for_dev(settings: ClusterSettings, directory: Path) -> ClusterSettings:
    node = {"driver.raw_exec.enable": "1", **settings.node_options}
    server = {"enable_debug": "1", **settings.server_options}
    return replace(settings, data_dir=str(directory), servers=1, node_options=node, server_options=server)
