"""The submission of a release, and an endpoint's handle, on a real server with ACLs and an ingress."""

from types import SimpleNamespace

import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.model.errors import BadRequest, ChunksMissing, Conflict, Forbidden, JobFileError, NotFound, OrchError
from orch.model.serving.endpoints import token_digest
from orch.model.values import SECOND
from orch.sdk import runs
from orch.sdk.endpoint import endpoints, serving
from orch.sdk.launch.settings.serve_options import ServeOptions, replica_range
from orch.sdk.launch.uploads import upload
from tests.sdk.spaces import Space, small_world
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.projects import write
from tests.support.serving import ingresses, status_of


@pytest.fixture(scope="module")
def secured_world(tmp_path_factory):
    with small_world(tmp_path_factory.mktemp("endpoints"), nodes=0, server_options={"acl_enabled": "1"}) as world:
        world.client.token = world.client.put("/v1/acl/bootstrap").data["SecretID"]
        with ingresses(world.cluster):
            yield world


@pytest.fixture
def space(secured_world, cache):
    return Space(secured_world)


@pytest.fixture
def serve(space, tmp_path, monkeypatch):
    """Submits a release of `chat` without waiting."""
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"app.py": "print()", ".gitignore": "app.py"})

    def serve(*words, **settings):
        defaults = {"name": "chat", "network": "host", "cluster": orch.Cluster(space.client), "namespace": space.name}
        return orch.serve(*words or ("app.py",), wait=False, **{**defaults, **settings})

    return serve


def block_of(endpoint):
    return endpoint.job.describe()["Orch"]["Endpoint"]


def test_a_release_is_a_service_with_an_upload_and_secrets_of_its_own(serve, space):
    settings = {"replicas": "0..3", "check": "/health", "allowed_origins": "https://a.example", "drain_timeout": "9s"}
    first = serve("app.py", "--fast", secrets={"KEY": "first"}, **settings).job.describe()
    second = serve("uvicorn", "app:app", secrets={"KEY": "second"}).job.describe()
    block, group = first["Orch"]["Endpoint"], first["TaskGroups"][0]
    assert (first["ID"], first["Type"], group["ShutdownDelay"]) == ("chat", "service", 9 * SECOND)
    assert (block["MinReplicas"], block["MaxReplicas"], block["Check"]) == (0, 3, "/health")
    assert block["AllowedOrigins"] == ["https://a.example"]
    assert not group["Tasks"][0].get("Orch", {}).get("Checkpoint")
    old, new = (run_blocks.release_in(job) for job in (first, second))
    assert space.plan("chat", old)["script"] == ["--", "app.py", "--fast"]
    assert space.plan("chat", new)["command"] == ["uvicorn", "app:app"]
    assert ["code/app.py" in space.upload("chat", release) for release in (old, new)] == [True, False]
    secrets = {f"nomad/jobs/chat/{old}": {"KEY": "first"}, f"nomad/jobs/chat/{new}": {"KEY": "second"}}
    assert space.variables() == secrets
    assert group["Tasks"][0]["Secrets"][0]["Path"] == f"nomad/jobs/chat/{old}"


def test_a_release_reads_named_data(serve, space, tmp_path):
    orch.Cluster(orch.Client(space.client.address, space.client.token, space.name)).data.put("model", tmp_path)
    task = serve(inputs=["model:weights"]).job.describe()["TaskGroups"][0]["Tasks"][0]
    assert task["Orch"]["Inputs"] == ["model@1:local/code/weights"]


def test_a_rejected_release_removes_only_its_own_upload_and_secrets(serve, space, monkeypatch):
    def register(*_):
        raise BadRequest("rejected")

    def stored():
        owner = (space.name, "chat", job["CreateIndex"])
        records = space.world.cluster.read(
            lambda state: [*state.data_records(owner), *state.data_records((*owner[:2], 0))]
        )
        return [record.name for record in records], space.variables()

    job = serve(secrets={"KEY": "first"}).job.describe()
    before = stored()
    monkeypatch.setattr(runs, "register", register)
    with pytest.raises(BadRequest):
        serve(secrets={"KEY": "second"})
    assert stored() == before


def test_with_acls_the_hosts_network_is_used_only_on_request(serve):
    with pytest.raises(BadRequest, match="open to callers without a token"):
        serve(network="")


def test_without_acls_the_hosts_network_replaces_a_missing_bridge(nodeless_world, cache, tmp_path, caplog):
    endpoint = orch.serve("app", name="chat", cluster=Space(nodeless_world).cluster, working_dir=tmp_path, wait=False)
    assert endpoint.job.describe()["TaskGroups"][0]["Networks"][0]["Mode"] == "host"
    assert not caplog.text


def test_a_job_that_is_no_endpoint_is_left_alone(serve, space):
    job = space.register("chat")
    with pytest.raises(Conflict, match="is no endpoint"):
        serve()
    with pytest.raises(NotFound):
        orch.endpoint("chat", space.name, cluster=orch.Cluster(space.client))
    with pytest.raises(NotFound):
        endpoints.EndpointHandle(job).scale(2)
    assert job.describe()["Version"] == 0


@cases(
    "earlier, unplaced, canaries, warns",
    a_canary_without_room=("running", {"main": {}}, 1, True),
    a_canary_with_room=("running", None, 1, False),
    no_canary=("running", {"main": {}}, 0, False),
    a_sleeping_endpoint=("sleeping", {"main": {}}, 1, False),
    a_stopped_endpoint=("stopped", {"main": {}}, 1, False),
)
def test_a_release_warns_if_requests_may_pause(serve, monkeypatch, caplog, earlier, unplaced, canaries, warns):
    job = serve(replicas="0..1").job
    document = job.describe()
    document["TaskGroups"][0]["Count"] = int(earlier != "sleeping")
    monkeypatch.setattr(serving, "_existing", lambda *_: {**document, "Stop": earlier == "stopped"})
    plan = {"FailedTGAllocs": unplaced, "Annotations": {"DesiredTGUpdates": {"main": {"Canary": canaries}}}}
    monkeypatch.setattr(serving.api, "put_job_plan", lambda *_, **__: SimpleNamespace(send=lambda _: plan))
    serve(drain_timeout="9s")
    assert ("requests wait up to 9s" in caplog.text) == warns


def test_serve_follows_the_release_that_it_has_submitted(space, tmp_path, monkeypatch):
    followed = []
    monkeypatch.setattr(serving, "follow_release", lambda endpoint, _: followed.append(endpoint))
    settings = {"cluster": orch.Cluster(space.client), "namespace": space.name, "working_dir": tmp_path}
    endpoint = orch.serve("app", name="chat", network="host", **settings)
    assert followed == [endpoint]
    assert endpoint.job.submitted_index == endpoint.job.describe()["JobModifyIndex"]


def test_scaling_does_not_undo_a_change_that_came_between(serve, monkeypatch):
    endpoint, get_job, changes = serve(), endpoints.api.get_job, ["/new"]
    put_job = endpoints.api.put_job

    def overtaken(name, body, **params):
        if changes:
            job = get_job(name, **params).send(endpoint.job.client)
            job["Orch"]["Endpoint"]["Check"] = changes.pop()
            put_job(name, {"Job": job}, **params).send(endpoint.job.client)
        return put_job(name, body, **params)

    monkeypatch.setattr(endpoints.api, "put_job", overtaken)
    endpoint.scale((2, 4))
    assert [block_of(endpoint)[name] for name in ("MinReplicas", "MaxReplicas", "Check")] == [2, 4, "/new"]
    changes += [f"/{number}" for number in range(endpoints.SCALE_ATTEMPTS)]
    with pytest.raises(OrchError, match="conflicting job modify index"):
        endpoint.scale(1)


def test_scaling_does_not_repeat_a_rejected_request(serve, monkeypatch):
    endpoint, errors = serve(), [BadRequest("first"), BadRequest("second")]

    def reject(*_, **__):
        raise errors.pop(0)

    monkeypatch.setattr(endpoints.api, "put_job", reject)
    with pytest.raises(BadRequest, match="first"):
        endpoint.scale(2)


def test_a_token_is_stored_as_its_digest_until_it_is_revoked(serve, space):
    serve()
    endpoint = orch.endpoint("chat", space.name, cluster=orch.Cluster(space.client))
    first, second = endpoint.create_token("first"), endpoint.create_token("second")
    assert first != second and [token["Name"] for token in endpoint.tokens()] == ["first", "second"]
    endpoint.revoke_token("first")
    stored = space.world.cluster.read(lambda state: list(state.endpoint_tokens(space.name, "chat")))
    assert [(token.name, token.digest) for token in stored] == [("second", token_digest(second))]
    assert endpoint.url == endpoint.status()["URLs"][0]
    assert status_of(endpoint.url, first) == 401


@cases(
    "given, expected", a_number=(2, (2, 2)), a_text=("0..8", (0, 8)), a_pair=((1, 1), (1, 1)), a_list=([2, 3], (2, 3))
)
def test_the_forms_of_a_range_of_replicas(given, expected):
    assert replica_range(given) == expected


@pytest.mark.parametrize("given", [0, "0..0", "3..2", -1, "1..", True, (1, 2, 3)])
def test_a_range_without_a_replica_is_rejected(given):
    with pytest.raises(TypeError, match="replicas is a number from 1"):
        replica_range(given)


@pytest.mark.parametrize("name", [None, "", "-chat", "a/b", "a.b", "a" * 65])
def test_a_name_must_fit_in_a_url(name):
    with pytest.raises(TypeError, match="needs a name for its URL"):
        ServeOptions({"name": name})


def test_a_replica_gets_a_network_of_its_own_if_a_node_offers_a_bridge(serve, monkeypatch):
    offers = {"HasBridge": True, "NeedsToken": True}
    monkeypatch.setattr(serving.api, "get_ingress", lambda **_: SimpleNamespace(send=lambda _: offers))
    assert serve(network="").job.describe()["TaskGroups"][0]["Networks"][0]["Mode"] == "bridge"


def test_an_invalid_release_is_rejected_before_its_upload(serve, monkeypatch):
    monkeypatch.setattr(serving, "submit_run", lambda _: pytest.fail("the upload has begun"))
    with pytest.raises(JobFileError):
        serve(priority=-1)


def test_a_release_does_not_need_its_plan(serve, space, monkeypatch):
    def deny(name, body, namespace):
        planned.append((name, namespace))
        raise Forbidden("denied")

    planned = []
    serve()
    monkeypatch.setattr(serving.api, "put_job_plan", deny)
    assert serve(replicas=None, check=None).job.describe()["Version"] > 0
    assert planned == [("chat", space.name)]


def test_the_last_try_of_an_upload_still_belongs_to_its_release(serve, space, monkeypatch):
    def commit(remote, record, commit=Remote.commit):
        if errors:
            raise errors.pop()
        commit(remote, record)

    errors = [ChunksMissing("collected")] * (upload.TRIES - 1)
    monkeypatch.setattr(Remote, "commit", commit)
    assert "code/app.py" in space.upload("chat", run_blocks.release_in(serve().job.describe()))


def test_the_logs_of_an_endpoint_include_its_ended_replicas(serve, monkeypatch):
    def allocations(job_id, ended_replicas=False, get=serving.api.get_job_allocations, **params):
        return SimpleNamespace(send=lambda _: [ended]) if ended_replicas else get(job_id, **params)

    identity = {"ID": "ended", "Name": "chat.main[0]", "TaskGroup": "main", "JobType": "service", "CreateIndex": 1}
    ended = {**identity, "JobVersion": 0, "ClientStatus": "complete", "TaskStates": {"main": {"StartedAt": "then"}}}
    job = serve().job
    monkeypatch.setattr(serving.api, "get_job_allocations", allocations)
    assert list(job._sources("")[0]) == [("ended", "main")]
