"""Notifications, against a loopback receiver that fails, hangs and recovers."""

import json

import pytest

from orch.common.integrations.webhooks import body_of, signature
from orch.model.errors import Forbidden, OrchError
from orch.model.jobs.webhook import NOTIFICATIONS, Notification
from tests.support.history import batch, cli, world_of
from tests.support.wait import wait_until
from tests.support.webhook_receiver import HANG
from tests.support.webhook_receiver import receiver as receiver

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def world(tmp_path_factory, short_rounds):
    with world_of(tmp_path_factory.mktemp("notify"), {"acl_enabled": "1", "ui.url": "https://orch.example"}) as made:
        yield made


def hook(world, name):
    return next(one for one in world.client.get("/v1/webhooks").data if one["Name"] == name)


def test_the_signature_matches_the_reference_vector_of_standard_webhooks():
    secret, body = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", b'{"test": 2432232314}'
    signed = signature(secret, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330, body)
    assert signed == "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="


def test_a_failure_is_signed_and_links_to_its_job(world, receiver):
    secret = cli(world, "webhook", "apply", "-url", receiver.url, "team").split()[-1]
    receiver.statuses += [500, HANG, 307]
    world.finish(batch("good", "true", Orch={"Notify": ["team:failed"]}))
    world.finish(batch("bad", "exit 3", Orch={"Notify": ["team:failed"]}))
    wait_until(lambda: hook(world, "team")["Delivered"])
    [message] = receiver.accepted
    assert message["type"] == "job.failed"
    assert message["data"]["url"] == "https://orch.example/ui/jobs/bad@default"
    outcome = world.client.get("/v1/outcome/job/bad").data
    assert [message["data"][key] for key in ("reason", "message")] == [outcome["Reason"], outcome["Message"]]
    assert [message["data"][key] for key in ("state", "cause", "exit_code")] == ["failed", "exited with code 3", 3]
    assert len(receiver.attempts) == 4
    assert len({(path, headers["webhook-id"], body) for path, headers, body in receiver.attempts}) == 1
    for _, headers, body in receiver.attempts:
        expected = signature(secret, headers["webhook-id"], int(headers["webhook-timestamp"]), body)
        assert headers["webhook-signature"] == expected
    listed = cli(world, "webhook", "list") + cli(world, "webhook", "list", "-json")
    assert "team" in listed and "s3cret" not in listed and secret not in listed


def test_a_run_notifies_once_however_often_its_job_is_evaluated(world, receiver):
    world.client.put("/v1/webhook/once", {"URL": receiver.url})
    world.finish(batch("once", "exit 3", Orch={"Notify": ["once:failed"]}))
    evaluation = world.client.put("/v1/job/once/evaluate", {"JobID": "once"}).data["EvalID"]
    wait_until(lambda: world.client.get(f"/v1/evaluation/{evaluation}").data["Status"] == "complete")
    world.submit(batch("once", "exit 4", Orch={"Notify": ["once:failed"]}))
    wait_until(lambda: any(one["data"]["exit_code"] == 4 for one in receiver.accepted))
    assert [one["data"]["exit_code"] for one in receiver.accepted] == [3, 4]


def test_a_dispatched_job_notifies_in_slacks_format(world, receiver):
    world.client.put("/v1/webhook/chat", {"URL": receiver.url, "Format": "slack"})
    world.submit(batch("form", "true", ParameterizedJob={}, Orch={"Notify": ["chat"]}))
    child = world.client.put("/v1/job/form/dispatch", {}).data["DispatchedJobID"]
    [message] = wait_until(lambda: receiver.accepted)
    assert f"/ui/jobs/{child.replace('/', '%2F')}@default|{child}> in namespace default is complete" in message["text"]


def test_a_script_names_its_webhook(world, receiver):
    world.client.put("/v1/webhook/script", {"URL": receiver.url})
    name = cli(world, "run", "-detach", "-notify", "script:complete", "-memory", "64MiB", "--", "echo", "hi").strip()
    assert world.client.get(f"/v1/job/{name}").data["Orch"]["Notify"] == ["script:complete"]
    world.client.delete(f"/v1/job/{name}", purge=True)


def test_a_jobs_text_cannot_mention_a_slack_channel():
    notice = Notification(id="", namespace="n", webhook="w", job_id="a>b", event="failed", message="<!channel>")
    text = json.loads(body_of(notice, "slack", "https://orch.example", "global"))["text"]
    assert "|a&gt;b>" in text and "&lt;!channel&gt;" in text


def test_a_degraded_service_notifies_once(world, receiver):
    world.client.put("/v1/webhook/ops", {"URL": receiver.url})
    too_large = {"Resources": {"CPU": 20, "MemoryMB": 10**7}}
    world.submit(batch("web", "true", task=too_large, Type="service", Orch={"Notify": ["ops"]}))
    wait_until(lambda: receiver.accepted)
    world.finish(batch("later", "true", Orch={"Notify": ["ops"]}))
    wait_until(lambda: len(receiver.accepted) > 1)
    found = [(one["type"], one["data"]["reason"]) for one in receiver.accepted]
    assert found == [("job.degraded", "missing allocations"), ("job.complete", "success")]
    world.client.delete("/v1/job/web", purge=True)


def test_a_preempted_job_notifies(world, receiver):
    world.client.put("/v1/webhook/spot", {"URL": receiver.url})
    world.client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    most = {"Resources": {"CPU": 15000, "MemoryMB": 16}}
    world.submit(batch("low", "exec sleep 300", task=most, Priority=10, Orch={"Notify": ["spot:preempted"]}))
    wait_until(lambda: world.client.get("/v1/job/low").data["Status"] == "running")
    world.finish(batch("high", "true", task=most, Priority=90))
    [message] = wait_until(lambda: receiver.accepted)
    assert (message["type"], message["data"]["job"]) == ("job.preempted", "low")
    world.client.delete("/v1/job/low", purge=True)


def test_a_full_backlog_drops_the_oldest_and_counts(world, receiver, monkeypatch):
    monkeypatch.setattr("orch.core.state.notifications.MAX_BACKLOG", 2)
    receiver.status = 503
    world.client.put("/v1/webhook/down", {"URL": receiver.url})
    for name in "abc":
        world.finish(batch(name, "true", Orch={"Notify": ["down"]}))
    wait_until(lambda: hook(world, "down")["LastError"] == "status 503")
    assert (hook(world, "down")["Pending"], hook(world, "down")["Dropped"]) == (2, 1)
    receiver.status = 204
    wait_until(lambda: not hook(world, "down")["Pending"])
    assert [one["data"]["job"] for one in receiver.accepted] == ["b", "c"]


def test_only_operators_set_addresses(world):
    user = world.client_with("user", 'namespace "default" { policy = "write" }')
    for write in (
        lambda: user.put("/v1/webhook/x", {"URL": "http://127.0.0.1:1"}),
        lambda: user.delete("/v1/webhook/x"),
    ):
        with pytest.raises(Forbidden):
            write()
    for entry, problem in (("nobody", "no webhook"), ("x:done", "not an event"), ("https://a.example", "operators")):
        with pytest.raises(OrchError, match=problem):
            user.put("/v1/jobs", {"Job": batch("x", "true", Orch={"Notify": [entry]})})
    for settings in ({}, {"URL": "file:///etc"}, {"URL": "http://127.0.0.1:x"}, {"URL": "http://a:b@127.0.0.1"}):
        with pytest.raises(OrchError, match="needs a URL"):
            world.client.put("/v1/webhook/x", settings)


def test_the_next_leader_delivers_what_the_last_leader_could_not(tmp_path, receiver):
    receiver.status = HANG
    with world_of(tmp_path, {}, servers=3) as world:
        world.client.put("/v1/webhook/team", {"URL": receiver.url})
        world.finish(batch("night", "exit 1", Orch={"Notify": ["team:failed"]}))
        wait_until(lambda: receiver.attempts)
        world.do(world.parts.end_server(world.parts.server.id))
        receiver.status = 204
        wait_until(lambda: receiver.accepted)
        wait_until(lambda: not world.cluster.read(lambda state: state.rows(NOTIFICATIONS)))
        assert len({headers["webhook-id"] for _, headers, _ in receiver.attempts}) == 1
        assert receiver.accepted[0]["data"]["url"].endswith("/ui/jobs/night@default")
