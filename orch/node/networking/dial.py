"""Connects to a labelled port of an allocation, wherever its server listens, and to no other program's listener."""

from __future__ import annotations

import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, TypeAlias

from orch.common.interfaces import Driver, NetworkSpec, TaskHandle
from orch.common.platform.tcp_listeners import Listener
from orch.model.errors import Conflict, NotFound, OrchError
from orch.model.jobs.job import Task, TaskGroup
from orch.model.spec.intake.networks import CONTAINER_DRIVERS
from orch.node.networking.listeners import owns_listener
from orch.node.processes.task_processes import TaskProcesses

LOOPBACK: Final = ("127.0.0.1", "::1")
CONNECT_TIMEOUT: Final = 5.0
HOST_DRIVERS: Final = ("raw_exec", "exec", "java", "python", "qemu")
"""The drivers whose processes are in the host's network unless the group has its own."""

Running: TypeAlias = Callable[[str], tuple[Driver, TaskHandle]]
"""Finds a task by its name. Raises: OrchError unless the task runs."""


def dial(network: NetworkSpec, group: TaskGroup, label: str, running: Running) -> socket.socket:
    """A connection to the port. Blocks. Raises: NotFound, Conflict if nothing listens."""
    if label not in network.ports:
        raise NotFound(f'the allocation has not set up its port "{label}" yet')
    host_ip, port, inside = network.ports[label]
    if not network.namespace:
        return _on_host(group, running, host_ip, port, label)

    def enter() -> socket.socket:
        from pyroute2 import netns

        try:
            netns.setns(network.namespace, flags=0, fork=False)
        except OSError as error:
            raise Conflict(f"the allocation's network is gone: {error}") from error
        return _first((*LOOPBACK, network.address), inside, label)

    with ThreadPoolExecutor(1) as thread:  # the thread stays in the namespace, so it must exit
        return thread.submit(enter).result()


def _on_host(group: TaskGroup, running: Running, host_ip: str, port: int, label: str) -> socket.socket:
    """Any program of the host may listen on the allocation's port, so the listener's owner is checked."""
    tasks = []
    is_published = False
    for task in group.tasks:
        with suppress(OrchError):  # the task is not running
            driver, handle = running(task.name)
            if task.driver in HOST_DRIVERS or task.config.get("network_mode") == "host":
                tasks.append(TaskProcesses.of(driver, handle))
            elif _publishes(task, handle, label):
                is_published = True

    owned: set[Listener] = set()

    def is_own(address: str) -> bool:
        return (is_published and address == host_ip) or owns_listener(tasks, address, port, into=owned)

    return _first((host_ip, *LOOPBACK) if tasks else (host_ip,), port, label, is_own)


def _publishes(task: Task, handle: TaskHandle, label: str) -> bool:
    """Whether the task's driver holds the port on the task's behalf. A plugin's ways are unknown."""
    if task.driver not in CONTAINER_DRIVERS:
        return task.driver != "mock_driver"
    if handle.network is not None:
        return label in handle.network.port_map
    return task.config.get("network_mode") != "none" and label in (task.config.get("ports") or ())


def _first(
    addresses: tuple[str, ...], port: int, label: str, is_own: Callable[[str], bool] = lambda _: True
) -> socket.socket:
    tried = [address for address in dict.fromkeys(addresses) if address]
    for address in filter(is_own, tried):
        try:
            connection = socket.create_connection((address, port), CONNECT_TIMEOUT)
        except OSError:
            continue
        if is_own(address):  # the listener may have changed meanwhile
            return connection
        connection.close()
    raise Conflict(f'nothing listens on port {port} ("{label}") of the allocation; tried {", ".join(tried)}')
