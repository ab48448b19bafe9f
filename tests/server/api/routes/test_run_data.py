"""What the handlers of run data, blobs and history check beyond their route's permission, and what they pass on."""

import asyncio

import msgspec
import pytest
from aiohttp.test_utils import make_mocked_request
from msgspec.structs import replace

from orch.core.acl.principals import Principal
from orch.core.run_data import manifest as manifests
from orch.core.run_data import protocol
from orch.core.run_data.manifest import FileRole
from orch.model.errors import BadRequest, Conflict, Forbidden, NotFound, Unavailable
from orch.model.jobs.job_history import HistoryPiece
from orch.model.run_data.names import ARGUMENTS_PREFIX, STDIN_PREFIX
from orch.model.run_data.stored import INPUT_NAME, Content, DataRecord
from orch.model.runs.calls import Exchange, Grant, Outcome
from orch.model.tenants.security import ACLToken
from orch.server.api.routes import blobs, history, run_data
from tests.server.lone_server import add_history, call, capabilities_for, failing, holder_of, passes, register
from tests.server.lone_server import server as server
from tests.support.cases import cases

RELEASE_NAME = f"input.{'a' * 16}"
OWNER = ("default", "train", 0)


def commit(server, name=INPUT_NAME, kind="input", **fields):
    record = DataRecord(name=name, kind=kind, content=Content(size=1, inline=b"m"), **fields)
    return call(run_data.commit, server, body=msgspec.json.encode({"Records": [record]}), job="train")


def requests_to(part, name, monkeypatch, response=None):
    """Replaces a method, and returns the list of its calls."""
    calls = []
    monkeypatch.setattr(part, name, lambda *args, **named: asyncio.sleep(0, calls.append((*args, named)) or response))
    return calls


async def test_a_resume_needs_the_permission_to_read_the_checkpoint(server):
    def resumes(principal):
        return passes(call(run_data.resume, server, principal, job="next", source="train"))

    assert await capabilities_for(resumes, "submit-job") == {"read-logs", "read-fs"}


async def test_only_read_fs_shows_an_upload(server):
    await commit(server)
    await server.run_data.write(OWNER[:2], "settings", b"secret")
    await register(server, "train")

    async def describes(principal):
        return (await call(run_data.describe, server, principal, job="train")).get("Input")

    def locates(principal):
        return call(run_data.locate_blob, server, principal, path={"name": "settings"}, job="train")

    assert await capabilities_for(describes, "read-logs") == await capabilities_for(locates, "read-logs") == {"read-fs"}


@cases("capability, edited, hidden", read_fs=("read-fs", 1, 0), read_logs=("read-logs", 0, 1))
async def test_the_edits_of_an_upload_for(server, monkeypatch, capability, edited, hidden):
    await register(server, "train")
    data = manifests.encode(manifests.Manifest(files={FileRole.UNDECLARED: (manifests.Entry(b"local/.env"),)}))
    record = DataRecord(name="g", content=Content(size=len(data), inline=data), needs=b"d" * 32)
    empty = await server.run_data.ask(protocol.DESCRIBE, protocol.Describe(job=OWNER[:2]))
    requests_to(server.run_data, "ask", monkeypatch, replace(empty, generations=((record,),), resume=(record,)))
    shown = msgspec.convert(await call(run_data.describe, server, holder_of(capability), job="train"), type(empty))
    for (one,) in (*shown.generations, shown.resume):
        manifest = manifests.decode(one.content.inline)
        assert (len(manifest.of(FileRole.UNDECLARED)), sum(manifest.omitted.values()), bool(one.needs)) == (
            edited,
            hidden,
            not hidden,
        )


@cases("handler", generations=run_data.list_generations, manifests=run_data.describe, expiry=history.result_expiry)
async def test_only_a_job_that_history_lacks_too_is_not_found_for_its(server, handler):
    await add_history(server, "collected")
    await register(server, "train")
    for name in ("collected", "train"):
        assert await call(handler, server, job=name) is not None
    for values in ({"job": "unknown"}, {"job": "collected", "namespace": "other"}):
        with pytest.raises(NotFound):
            await call(handler, server, **values)


async def test_a_client_commits_a_release_of_a_registered_job_but_no_other_record(server, monkeypatch):
    for name, kind in ((INPUT_NAME, "resume"), ("result-0", "input"), ("input.latest", "input")):
        with pytest.raises(BadRequest, match="only the upload of a run"):
            await commit(server, name, kind)
    await register(server, "train", kind="service")
    with pytest.raises(Conflict, match="registered already"):
        await commit(server)
    asked = requests_to(server.run_data, "ask", monkeypatch)
    await commit(server, RELEASE_NAME, needs=b"a" * 64 + b"b" * 32, warning="stale", is_history=True)
    (record,) = asked[-1][1].records
    assert (record.name, record.needs, record.warning) == (RELEASE_NAME, b"a" * 32 + b"b" * 32, "stale")
    assert (record.is_upload, record.is_history) == (True, False)


async def test_a_store_that_is_unavailable_for_now_stays_worth_a_retry(server, monkeypatch):
    monkeypatch.setattr(server.run_data, "ask", failing(Unavailable("no quorum")))
    body = msgspec.json.encode(protocol.Reserve(scope=protocol.Scope(), chunks=()))
    with pytest.raises(Unavailable):
        await call(run_data.reserve, server, body=body)


async def test_the_parameters_of_a_resume_and_of_a_discard_reach_the_store(server, monkeypatch):
    resumed, asked = (requests_to(server.run_data, name, monkeypatch) for name in ("resume", "ask"))
    await call(run_data.resume, server, namespace="team", job="next", source="train", generation="1.2", after="true")
    await call(blobs.discard_blobs, server, job="chat", release="r")
    assert resumed == [(("team", "next"), "train", "1.2", {"has_after": True})]
    assert asked == [(protocol.DISCARD, protocol.Describe(job=("default", "chat"), release="r"), {})]


async def test_tickets_share_a_client_only_if_they_share_a_token(server, monkeypatch):
    async def access(server, query):
        return await run_data.access(server, query, make_mocked_request("GET", "/"))

    granted = await server.run_data.ask(protocol.ACCESS, protocol.AskAccess(scope=protocol.Scope(namespace="default")))
    asked, ann = requests_to(server.run_data, "ask", monkeypatch, granted), Principal(token=ACLToken(accessor_id="ann"))
    for principal in (ann, Principal(), Principal()):
        await call(access, server, principal)
    first, *others = (request.client for _, request, _ in asked)
    assert first == "ann" and len(set(others)) == 2


@pytest.mark.parametrize("prefix", [STDIN_PREFIX, ARGUMENTS_PREFIX])
async def test_only_the_submitter_writes_what_a_task_acts_on(server, prefix):
    def put(accessor):
        principal = Principal(token=ACLToken(accessor_id=accessor))
        return call(blobs.put_blob, server, principal, path={"name": f"{prefix}0"}, body=b"x", job="train")

    with pytest.raises(NotFound):
        await put("ann")
    job = await register(server, "train", NomadTokenID="ann")
    with pytest.raises(Forbidden):
        await put("bob")
    await put("ann")
    assert await server.run_data.read(("default", "train", job.create_index), f"{prefix}0") == b"x"


async def test_a_cancellation_can_only_fail_calls(server, monkeypatch):
    asked = requests_to(server.call_logs, "ask", monkeypatch, Grant(finished=(4,)))
    forged = Exchange(worker="w", want=9, outcomes=(Outcome(call=4, head=b"pickle", attempt=2),))
    assert await call(blobs.cancel_calls, server, body=msgspec.json.encode(forged), job="train") == {"Finished": [4]}
    assert asked[0][1].exchange == Exchange(outcomes=(Outcome(call=4, head=b"pickle", is_error=True),), holding=(4,))


async def test_a_worker_that_takes_no_more_calls_gives_no_position(server, monkeypatch):
    await register(server, "kept")
    requests_to(server.call_logs, "ask", monkeypatch, Grant())
    assert await call(blobs.submit_call, server, body=b'{"Key": "k", "Arguments": "YQ=="}', job="kept") == {
        "Call": None,
        "Count": 0,
    }
    for position in ("1" * 10, "\u0661"):
        with pytest.raises(BadRequest, match="position of a call"):
            await call(blobs.read_outcomes, server, job="kept", call=position)


async def test_the_usage_of_a_namespace_needs_a_capability_for_its_jobs(server):
    await server.run_data.contents.write(OWNER, {"code": b"code"}, inline_bytes=0)

    async def shows(principal):
        return "default" in await call(blobs.stored_bytes, server, principal)

    assert await capabilities_for(shows) == {"read-job", "list-jobs"}
    assert await shows(holder_of(rules='quota { policy = "read" }'))
    assert not (await call(blobs.stored_bytes, server, unfinished="true")).get("default")


async def test_an_expiring_result_is_named_only_to_tokens_that_list_its_job(server):
    await add_history(server, "train", record=HistoryPiece(name="r", size=1), output_bytes=1 << 50, updated_at=1)

    async def names(principal):
        found = await call(history.history_health, server, principal)
        assert found["ExpiringCount"] == len(found["Expiring"])
        return found["Expiring"] == [{"JobID": "train", "Namespace": "default"}]

    assert await capabilities_for(names) == {"list-jobs"}
