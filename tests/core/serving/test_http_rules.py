"""The ingress's decisions about requests, responses and reports, and the relay's choice of a probe."""

import pytest

from orch.core.serving.health import Health, Probe
from orch.core.serving.http_rules import affinity_key, framing_for, offered_secrets, own_path_in, split_target
from orch.core.serving.reports import ReportFilter
from orch.core.serving.seats import seats_for
from orch.model.serving.endpoint_load import Load, LoadReport


@pytest.mark.parametrize(
    ("target", "parts"),
    [
        ("/team/chat/v1/a?b=/c", ("/team/chat", True, "v1/a?b=/c")),
        ("/team/chat", ("/team/chat", False, "")),
        ("/team/chat?b=/c", ("/team/chat", False, "?b=/c")),
        ("https://host:1/team/chat/", ("/team/chat", True, "")),
        ("/team?a=/chat", ("", False, "")),
        ("*", ("", False, "")),
    ],
)
def test_the_parts_of_a_target(target, parts):
    assert split_target(target) == parts


@pytest.mark.parametrize(
    ("authorization", "api_key", "secrets"),
    [("", "", []), ("bEARER  a ", "", ["a"]), ("Basic a", "b", ["b"]), ("Bearer a", "b", ["a", "b"])],
)
def test_where_a_token_may_be(authorization, api_key, secrets):
    assert offered_secrets(authorization, api_key) == secrets


@pytest.mark.parametrize(
    ("other", "is_same"),
    [(("t", "a, x", "q"), True), (("t", "", "a"), True), (("t", "b, a", "p"), False), (("u", "a", "p"), False)],
)
def test_a_caller_is_a_token_and_a_first_address(other, is_same):
    assert (affinity_key(*other) == affinity_key("t", "a", "p")) == is_same


@pytest.mark.parametrize(
    ("location", "path"),
    [
        ("/login?a", "/login?a"),
        ("http://own/login", "/login"),
        ("https://localhost:8000/", "/"),
        ("http://own.example/login", None),
        ("//own/login", None),
        ("http:///login", None),
        ("login", None),
        ("", None),
    ],
)
def test_which_redirects_are_the_programs_own(location, path):
    assert own_path_in(location, ("own", "", "localhost:8000")) == path


@pytest.mark.parametrize(
    ("is_http_10", "has_length", "may_keep", "framing"),
    [
        (False, True, True, (False, True, "")),
        (False, False, True, (True, True, "")),
        (False, False, False, (True, False, "close")),
        (True, True, True, (False, True, "keep-alive")),
        (True, True, False, (False, False, "")),
        (True, False, True, (False, False, "")),
    ],
)
def test_the_framing_of_a_response(is_http_10, has_length, may_keep, framing):
    assert framing_for(is_http_10=is_http_10, has_length=has_length, may_keep=may_keep) == framing


@pytest.mark.parametrize(
    ("length", "has_body", "seats"), [(None, False, 1), (None, True, 8), (99, True, 1), (100, True, 8)]
)
def test_a_body_that_may_fill_the_buffer_takes_eight_seats(length, has_body, seats):
    assert seats_for(length, 100, has_body=has_body) == seats


@pytest.mark.parametrize(
    ("news", "has_endpoints", "passed"),
    [
        ({}, True, [0, 3, 6]),
        ({}, False, []),
        ({1: LoadReport(loads={"/a/b": Load(open=1)})}, True, [0, 1, 2, 5]),
        ({1: LoadReport(ready={"/a/b": 1}), 2: LoadReport(ready={"/a/b": 1})}, False, [1, 3]),
    ],
)
def test_which_reports_reach_all_servers(news, has_endpoints, passed):
    reports = ReportFilter()
    seconds = [now for now in range(7) if reports.passes(news.get(now, LoadReport()), now, has_endpoints=has_endpoints)]
    assert seconds == passed


@pytest.mark.parametrize(
    ("has_check", "events", "probe"),
    [
        (True, "pass", Probe.CHECK_PATH),
        (False, "", Probe.OPTIONS),
        (False, "fail", Probe.OPTIONS),
        (False, "pass", Probe.EMPTY_CONNECTION),
        (False, "pass fail", Probe.OPTIONS),
        (False, "pass fail pass", Probe.EMPTY_CONNECTION),
        (False, "pass pass fail fail fail", Probe.EMPTY_CONNECTION),
        (False, "pass pass reset", Probe.OPTIONS),
    ],
)
def test_the_next_probe(has_check, events, probe):
    health = Health(has_check=has_check)
    for event in events.split():
        if event == "reset":
            health.reset()
        else:
            health.checked(0, health.next_probe(), has_passed=event == "pass")
    assert health.next_probe() is probe


@pytest.mark.parametrize(
    ("has_check", "has_failed", "now", "is_due"),
    [(False, False, 8, False), (False, False, 9, True), (True, False, 8, True), (False, True, 4, True)],
)
def test_bytes_for_a_caller_spare_a_probe_only_without_a_check_path(has_check, has_failed, now, is_due):
    health = Health(has_check=has_check)
    health.checked(0, health.next_probe(), has_passed=True)
    health.responded(4)
    if has_failed:
        health.checked(4, health.next_probe(), has_passed=False)
    assert health.needs_check(now) == is_due
