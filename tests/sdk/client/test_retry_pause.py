"""Whether a client repeats a request that an overloaded server did not start."""

import time

import pytest

import orch
from orch.model.work import OVERLOAD_HEADER, WorkClass
from orch.sdk.client.overload import MOST_RETRIES, RetryBudget
from tests.support.cases import cases

LIST, DOWNLOAD, SMALL = WorkClass.LIST.label, WorkClass.DOWNLOAD.label, WorkClass.SMALL_DOWNLOAD.label


@cases(
    "work, elapsed, timeout, is_repeated",
    another_response=(None, 0, None, False),
    within_the_clients_timeout=(LIST, 0, None, True),
    after_the_clients_timeout=(LIST, 1000, None, False),
    within_the_requests_timeout=(LIST, 1000, 2000, True),
    a_download_waits_on=(DOWNLOAD, 1000, None, True),
    a_small_download_waits_on=(SMALL, 1000, None, True),
    a_download_with_a_timeout=(DOWNLOAD, 1000, 500, False),
)
def test_which_timeout_ends_the_retries(work, elapsed, timeout, is_repeated):
    client, headers = orch.Client("http://127.0.0.1:1", timeout=500), {OVERLOAD_HEADER: work} if work else {}
    assert (client.retry_pause(headers, 0, time.monotonic() - elapsed, timeout) is not None) == is_repeated


@pytest.mark.parametrize(("retry_after", "least"), [("7", 7), (None, 1), ("soon", 1), ("-3", 1)])
def test_the_pause_is_what_the_server_asks_for_or_else_a_second(retry_after, least):
    client = orch.Client("http://127.0.0.1:1")
    pause = client.retry_pause({OVERLOAD_HEADER: LIST, "Retry-After": retry_after}, 0, time.monotonic(), 500)
    assert least <= pause <= least + 1


def test_responses_do_not_fill_the_budget_beyond_its_limit():
    budget = RetryBudget()
    for _ in range(100):
        budget.note_response()
    pauses = [budget.pause(0, "1", until=10, clock=lambda: 0) for _ in range(100)]
    assert sum(pause is not None for pause in pauses) == MOST_RETRIES
