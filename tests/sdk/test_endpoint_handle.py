"""An endpoint's handle while an ingress starts, or a server does not respond."""

import pytest

from orch.model.errors import Unavailable
from orch.model.serving.endpoints import token_digest
from orch.sdk.endpoint import endpoints
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch import retries
from tests.sdk.scripted_client import ScriptedClient

NO_URL = {"URLs": None, "Problems": ["the port is taken", "no ingress listens"]}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(endpoints, "POLL_SECONDS", 0)
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)


def endpoint(*responses):
    return endpoints.EndpointHandle(JobHandle(ScriptedClient(*responses), "chat"))


def test_the_url_waits_for_the_first_ingress_also_through_an_outage():
    assert endpoint(NO_URL, Unavailable("no leader"), NO_URL, {"URLs": ["first", "second"]}).url == "first"


def test_a_missing_url_is_an_error_with_the_problems(monkeypatch):
    monkeypatch.setattr(endpoints, "INGRESS_SECONDS", -1)
    with pytest.raises(Unavailable, match="has no URL: the port is taken; no ingress listens"):
        print(endpoint(NO_URL, {"URLs": ["too late"]}).url)


def test_only_a_status_with_sync_waits_for_the_ingresses():
    chat = endpoint(NO_URL)
    assert chat.status() == chat._status(sync=True) == NO_URL
    assert [params["sync"] for _, params in chat.job.client.sent] == [None, True]


def test_a_token_is_sent_again_after_an_outage_and_each_unconfirmed_ingress_is_named(caplog):
    chat = endpoint(Unavailable("no leader"), {"Unconfirmed": [3]})
    secret = chat.create_token("app")
    assert [body for body, _ in chat.job.client.sent] == [{"Digest": token_digest(secret)}] * 2
    chat.revoke_token("app")
    assert caplog.messages == [
        f"the ingress of server 3 may {action} the token until that server responds again"
        for action in ("reject", "accept")
    ]


def test_a_token_that_all_ingresses_have_confirmed_gets_no_warning(caplog):
    chat = endpoint({"Unconfirmed": None})
    chat.create_token("app")
    chat.revoke_token("app")
    assert caplog.messages == []
