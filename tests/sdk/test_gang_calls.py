"""A function with `nodes` is one call that every member of a gang makes."""

import os
import socket
import time

import pytest

import orch
from orch.model.errors import BadRequest
from tests.support.sdk_cluster import Running

pytestmark = pytest.mark.slow
TIMEOUT = 90


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    made = Running(tmp_path_factory.mktemp("gang"), nodes=2)
    yield made
    made.close()


@pytest.fixture
def meet(running):
    @orch.function(cluster=running.cluster, cpu=100, memory="200MiB", nodes=2, retries=1)
    def meet(failures):
        """Rank 1 raises in the first attempts; rank 0 fails when it loses rank 1."""
        attempt, address = int(os.environ["ORCH_GANG_ATTEMPT"]), (os.environ["MASTER_ADDR"], os.environ["MASTER_PORT"])
        if os.environ["RANK"] == "0":
            peer = socket.create_server((address[0], int(address[1]))).accept()[0]
            return int(peer.recv(1)), attempt
        while (peer := socket.socket()).connect_ex((address[0], int(address[1]))):
            time.sleep(0.05)
        descriptor = peer.detach()  # open until the process exits, as a process group's connections are
        if attempt <= failures:
            raise KeyError(f"the cause in attempt {attempt}")
        return os.write(descriptor, b"7")

    return meet


def test_the_result_is_rank_0s_in_the_attempt_that_succeeds(meet):
    run = meet.submit(1)
    assert run.result(TIMEOUT) == (7, 2)
    assert run.progress() == (1, 1, 0, 0, 0)


def test_the_error_is_the_first_exception_of_the_last_attempt(meet):
    with pytest.raises(orch.RemoteError, match=r"(?s)on rank 1.*the cause in attempt 2"):
        meet.submit(2).result(TIMEOUT)
    with pytest.raises(BadRequest, match="use submit"):
        meet.map([0])
