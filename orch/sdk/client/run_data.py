"""The run data store through the HTTP API."""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from typing import cast, final

import msgspec

from orch.common.run_data.remote import Remote, Retry
from orch.core.run_data import protocol
from orch.core.run_data.protocol import Transfer
from orch.model.method import Method, Q, R
from orch.model.run_data.stored import Content, JobKey
from orch.sdk.client.sync_client import Client


def open_remote(client: Client, job: JobKey, retry: Retry, *, space: str = "") -> Remote:
    """The store, for a job that need not be registered yet. Only an operator may name a `space`."""
    addresses = [] if client.url.scheme == "unix" else [(client.url.hostname or "", client.port)]
    return Remote(_Routes(client, job, space), job, addresses=addresses, retry=retry, space=space)


def blob_content(client: Client, job: JobKey, name: str) -> Content:
    """Where a blob's bytes are, for `transfer.read_content`. Raises: NotFound."""
    reply = client.get(f"/v1/run-data/blob/{name}", namespace=job[0] or None, job=job[1])
    return msgspec.convert(reply.data, Content)


def commit_blobs(client: Client, job: JobKey, digests: Mapping[str, bytes]) -> None:
    """Make a blob of each of these stored chunks, by name. Raises: NotFound without the job, ChunksMissing."""
    params = {"namespace": job[0] or None, "job": job[1]}
    for batch in itertools.batched(digests.items(), protocol.MAX_BATCH, strict=False):
        client.request("PUT", "/v1/run-data/blobs", msgspec.json.encode(dict(batch)), params)


def describe_generation(client: Client, job: JobKey, generation: str) -> protocol.JobData:
    """With this generation, even if an earlier job with the same ID has stored it. Raises: NotFound."""
    reply = client.get("/v1/run-data/describe", namespace=job[0] or None, job=job[1], generation=generation)
    return msgspec.convert(reply.data, protocol.JobData)


def resume(client: Client, job: JobKey, earlier_job_id: str, generation: str = "", *, has_after: bool = False) -> None:
    """Let a job that is not registered yet start from a generation of another job. Raises: NotFound."""
    source = {"source": earlier_job_id, "generation": generation or None, "after": has_after or None}
    client.request("PUT", "/v1/run-data/resume", None, {"namespace": job[0] or None, "job": job[1], **source})


def repeat(client: Client, job: JobKey, earlier_job_id: str, *, with_secrets: bool = True) -> None:
    """Give a job that is not registered yet the upload and the secrets of another run.

    Raises: NotFound if the upload is gone, Conflict if the secrets are.
    """
    params = {"namespace": job[0], "job": job[1], "source": earlier_job_id, "secrets": with_secrets}
    client.request("PUT", "/v1/run-data/repeat", None, params)


@final
class _Routes:
    """Implements `Control`. The parameters of a request name its job, whatever the body says."""

    def __init__(self, client: Client, job: JobKey, space: str) -> None:
        self._client = client
        self._params = {"namespace": job[0] or None, "job": job[1], "space": space or None}

    def __call__(self, method: Method[Q, R], request: Q, /) -> R:
        if isinstance(request, Transfer):
            path = f"/v1/run-data/chunk/{request.digest.hex()}"
            if not request.stored:
                return cast(R, b"".join(self._client.read(path, **self._params)))
            self._client.request("PUT", path, request.stored, self._params)
            return cast(R, protocol.Done())
        path = f"/v1/run-data/{method.name.removeprefix(protocol.PREFIX)}"
        if method.for_leader:
            reply = self._client.request("PUT", path, msgspec.json.encode(request), self._params)
        else:
            reply = self._client.request("GET", path, None, self._params)
        return cast(R, msgspec.convert(reply.data or {}, method.response))
