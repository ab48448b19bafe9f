"""Real servers with full disks: leadership moves, writes are rejected, and writes resume once space is freed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.sync_client import Client
from tests.support.disk import fill, small_disk
from tests.support.group import HOSTS, Group, is_responding, three_servers
from tests.support.ray_cluster import worker_of
from tests.support.wait import wait_until
from tests.support.writes import Writers, check_writes

pytestmark = [pytest.mark.slow, pytest.mark.extended]

DISK = 400
"""In MiB: four log segments, including the spare segment, and space for the state."""
LARGE = "x" * 260_000
LOG_LEFT = 128 << 20
"""The most bytes that a log can take after its disk fills up: its last segment and the spare segment."""


@pytest.fixture(scope="module")
def group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Group]:
    data = tmp_path_factory.mktemp("data")
    with ExitStack() as stack:
        for host in HOSTS:
            stack.enter_context(small_disk(data / f"server-{host}", DISK))
        yield stack.enter_context(three_servers(data))


def grow(group: Group, place: int = 1) -> str:
    """Send a large write to a server; return the error message, or an empty string on success."""
    try:
        group.clients[place - 1].put("/v1/namespace", {"Name": "large", "Meta": {"text": LARGE}})
    except OrchError as rejection:
        return str(rejection)
    return ""


def grow_until(group: Group, is_reached: Callable[[str], bool], what: str) -> None:
    """The time limit starts once the log's own space is used up, so that the host's speed does not matter."""
    for _ in range(LOG_LEFT // len(LARGE)):
        if is_reached(grow(group)):
            return
    wait_until(lambda: is_reached(grow(group)), what, timeout=120)


def reads(client: Client) -> bool:
    """Whether a stale read succeeds. When a full disk makes a server lag, another process takes over its port."""
    try:
        return bool(client.get("/v1/namespaces", stale=True).data)
    except SystemFailure:
        return False


def test_the_address_of_a_server_with_a_full_disk_still_serves_current_data(group: Group) -> None:
    first = wait_until(group.leader, "a leader", timeout=60)
    behind = first % len(HOSTS) + 1
    ballast = fill(group.data / f"server-{HOSTS[behind - 1]}")
    for _ in range(LOG_LEFT // len(LARGE) + 1):
        wait_until(lambda: not grow(group, first), "a write")
    group.clients[first - 1].put("/v1/namespace", {"Name": "newest"})

    def knows() -> bool:
        try:
            return "newest" in [one["Name"] for one in group.clients[behind - 1].get("/v1/namespaces").data]
        except OrchError:  # the port is moving from one process to another
            return False

    wait_until(knows, "an answer at its address")
    ballast.unlink()
    wait_until(lambda: worker_of(group.ray, f"server-{behind}") == group.pid(behind), "the server itself to answer")
    assert knows()


def test_full_disks_reject_writes_and_serve_reads(group: Group) -> None:
    def status() -> str:
        """Return the output of `orch status`, or an empty string while there is no leader."""
        done = group.ray.orch("status")
        return "" if done.returncode else done.stdout + done.stderr

    writers = Writers(group.addresses)
    wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
    writers.stop()
    first = wait_until(group.leader, "a leader", timeout=60)
    ballast = [fill(group.data / f"server-{HOSTS[first - 1]}")]
    grow_until(group, lambda error: not error and group.leader() not in (0, first), "another leader")

    ballast += [fill(group.data / f"server-{host}") for host in HOSTS if host != HOSTS[first - 1]]
    grow_until(group, lambda error: "is full: free some space to resume writes" in error, "a rejected write")
    for client in group.clients:
        wait_until(lambda client=client: reads(client), "what a server knows to be read")
    for client in group.clients:
        wait_until(lambda client=client: is_responding(client), "the newest at each address, whoever answers there")
        check_writes(writers.acks, client)
    wait_until(lambda: "is full" in status(), "`orch status` to tell")

    for file in ballast:
        file.unlink()
    later = Writers(group.addresses, prefix="later")
    wait_until(lambda: len(later.acks) > 100, "writes to be taken again", timeout=120)
    later.stop()
    group.check(writers)
    group.check(later)
    wait_until(lambda: (told := status()) and "is full" not in told, "all to be well")
