"""Which failures the client of a run waits out, and for how long."""

import threading
import time

import pytest

from orch.model.error_codes import ErrorCode
from orch.model.errors import DiskFull, Forbidden, NoLeader, NotFound, Timeout, Unavailable, UserError
from orch.sdk.client.base import BUSY_SECONDS
from orch.sdk.launch import retries, threads
from orch.sdk.launch.retries import NO_DEADLINE, patiently
from orch.sdk.launch.transfers import open_store
from tests.sdk.scripted_client import ScriptedClient


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)


def failing(*kinds):
    errors = [kind(f"try {number}") for number, kind in enumerate(kinds, 1)]

    def request():
        if errors:
            raise errors.pop(0)
        return "response"

    return request


def test_an_outage_is_waited_out_and_reported():
    seen = []
    assert patiently(failing(NoLeader, Unavailable, Timeout), on_pause=seen.append) == "response"
    assert list(map(type, seen)) == [NoLeader, Unavailable, Timeout]


@pytest.mark.parametrize("kind", [Forbidden, NotFound])
def test_a_rejection_is_final(kind):
    with pytest.raises(kind):
        patiently(failing(kind), NO_DEADLINE)


def test_only_a_caller_without_a_deadline_waits_for_space():
    assert patiently(failing(DiskFull), NO_DEADLINE) == "response"
    with pytest.raises(DiskFull):
        patiently(failing(DiskFull))


def test_each_limit_gives_the_last_error():
    outage = [Timeout] * 5
    with pytest.raises(Timeout, match="try 1"):
        patiently(failing(*outage), time.monotonic())
    with pytest.raises(Timeout, match="try 3"):
        patiently(failing(*outage), tries=3)
    over = threading.Event()
    with pytest.raises(Timeout, match="try 2"):
        patiently(failing(*outage), NO_DEADLINE, over=over, on_pause=lambda _: over.set())


def test_a_busy_server_gets_a_longer_pause():
    class Busy(Unavailable):
        error_code = ErrorCode.BUSY

    pauses, over = [], threading.Event()
    over.wait = pauses.append
    assert patiently(failing(Unavailable, Busy), NO_DEADLINE, over=over) == "response"
    assert pauses == [0, BUSY_SECONDS]


def test_a_caller_that_names_no_deadline_gets_the_default(monkeypatch):
    monkeypatch.setattr(retries, "RETRY_SECONDS", 0)
    with pytest.raises(Timeout):
        patiently(failing(Timeout))


def test_no_pause_outlasts_the_deadline(monkeypatch):
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 3600)
    pauses, over = [], threading.Event()
    over.wait = pauses.append
    patiently(failing(Timeout), time.monotonic() + 60, over=over)
    assert 0 < pauses[0] <= 60


def test_a_cancelled_wait_ends_its_retries_and_its_transfers(monkeypatch):
    monkeypatch.setattr(threads, "checker", lambda: failing(UserError))
    with pytest.raises(UserError):
        patiently(failing(Timeout))
    with open_store(ScriptedClient({}), ("default", "run"), 60) as remote, pytest.raises(UserError):
        remote.describe()


def test_a_store_waits_out_an_outage_only_while_the_store_is_open():
    client = ScriptedClient(Timeout("outage"), {})
    with open_store(client, ("default", "run"), 60) as remote:
        remote.describe()
    with pytest.raises(Unavailable, match="the transfer has ended"):
        remote.describe()
    assert len(client.sent) == 2
