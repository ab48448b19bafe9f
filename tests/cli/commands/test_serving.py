"""`orch serve` and `orch endpoint`, with a real ingress."""

import json
import shutil
import signal
from contextlib import contextmanager

import pytest

import orch
from orch.common.platform import certificates
from tests.cli.commands.members import SMALL, fields, rows
from tests.support.cli import use_terminal
from tests.support.serving import PROGRAM, endpoint_job, ingresses, status_of
from tests.support.wait import wait_until

SERVE = f"serve -name chat -network host {SMALL}"


@pytest.fixture(scope="module", autouse=True)
def ingress(world):
    with ingresses(world):
        yield


def waiting(member):
    member(f"{SERVE} -detach -node-pool empty -- true")
    return orch.endpoint("chat", cluster=member.cluster)


def test_a_served_program_responds_to_a_token_until_that_token_is_revoked(member):
    shutil.copy(PROGRAM, "app.py")
    served = member(f"{SERVE} -check /health app.py")
    url = served.out.strip()
    assert "TOKEN=$(orch endpoint token chat)" in served.err
    assert f'curl -H "Authorization: Bearer $TOKEN" {url}/health' in served.err
    wait_until(lambda: "ready" in member("endpoint list").out)
    assert rows(member("endpoint list").out) == [
        {"Name": "chat", "State": "ready", "Replicas": "1 of 1 (1..1)", "URL": url}
    ]
    assert fields(member("job status chat").out)["URL"] == url
    assert "URL" not in fields(member("job status chat", program="nomad").out)

    token, other = (member(f"endpoint token chat {name}").out.strip() for name in ("app", ""))
    assert (status_of(url), status_of(url, token)) == (401, 200)
    shown = member("endpoint status chat").out
    assert (fields(shown)["State"], fields(shown)["URL"]) == ("ready", url) and "\napp " in shown
    member("endpoint revoke chat app")
    assert (status_of(url, token), status_of(url, other)) == (401, 200)
    assert len(json.loads(member("endpoint status -json chat").out)["Tokens"]) == 1


def test_flags_set_the_endpoint_and_scale_changes_its_range(member):
    member(f"{SERVE} -detach -node-pool empty -replicas 1..2 -concurrency 7 -- true")
    member("endpoint scale chat 2..5")
    assert "-help" in member("endpoint scale chat many", code=1).err
    block = member.cluster.job("chat").describe()["Orch"]["Endpoint"]
    assert (block["MinReplicas"], block["MaxReplicas"], block["Concurrency"]) == (2, 5, 7)


def test_the_logs_of_a_replica_name_its_allocation(member, monkeypatch):
    task = {"Config": {"command": "/bin/sh", "args": ["-c", "echo loading; exec sleep 300"]}}
    job = member.cluster.submit({**endpoint_job("chat", task=task), "Namespace": member.namespace}).wait("running")
    wait_until(lambda: "loading" in job.logs())
    use_terminal(monkeypatch)
    assert member("logs -stdout chat").out == f"main[0] main ({job.allocations()[0]['ID'][:8]}) | loading\n"


def test_advice_repeats_a_namespace_flag_and_names_no_needless_ca(member, tmp_path):
    (ca := tmp_path / "ca").write_text(certificates.new_ca("test", 1).certificate)
    waiting(member)
    scope = f"-namespace {member.namespace}"
    assert f"`orch endpoint revoke {scope} chat app`" in member(f"endpoint token {scope} chat app").err
    assert "--cacert" not in member(f"endpoint status -ca-cert {ca} chat").out


def test_a_wrong_line_serves_nothing(member):
    assert "-name" in member("serve -- true", code=1).err
    assert "bug in orch" not in member(f"{SERVE} -replicas many -- true", code=1).err
    assert member("endpoint list").out == "No endpoints\n"


def test_an_interrupt_leaves_the_rollout_running(member, monkeypatch):
    monkeypatch.setattr("orch.sdk.serving.follow_release", lambda *_: signal.raise_signal(signal.SIGINT))
    assert "The rollout continues" in member(f"{SERVE} -node-pool empty -- true", code=130).err
    assert (len(member.cluster.jobs()), member.stopped()) == (1, set())


def test_status_names_a_sleeping_endpoint(member):
    job = endpoint_job("idle", MinReplicas=0)
    member.cluster.submit({**job, "Namespace": member.namespace, "NodePool": "empty"})
    member("job scale -detach idle 0")
    wait_until(lambda: "sleeping" in member("endpoint list").out)
    assert "running (sleeping)" in member("status").out
    assert fields(member("job status idle").out)["Status"] == "running (sleeping)"
    assert "sleeping" not in member("status", program="nomad").out


def test_open_has_a_token_only_while_it_runs(member, monkeypatch):
    endpoint, seen, handlers = waiting(member), [], {}

    @contextmanager
    def browser(_, link):
        seen.extend(token["Name"] for token in endpoint.tokens())
        handlers[signal.SIGHUP]()  # the terminal is closed
        yield

    monkeypatch.setattr("orch.cli.commands.ui.opened", browser)
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    assert "/.orch-open?key=" in member("endpoint open chat").out
    assert (len(seen), endpoint.tokens()) == (1, [])
    assert signal.SIGTERM in handlers
