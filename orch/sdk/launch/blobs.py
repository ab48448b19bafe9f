"""Stores what a submitter sends to a job that runs already: the large arguments of calls, and standard input."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Self, final

from orch.common.run_data.remote import Retry
from orch.common.run_data.transfer import Sender
from orch.core.run_data.chunks import SMALL_BYTES, Buffer
from orch.model.errors import ChunksMissing
from orch.sdk.client import api
from orch.sdk.client.run_data import commit_blobs, open_remote
from orch.sdk.client.sync_client import Client


@final
class BlobWriter:
    """Of one job. Thread-safe. Large blobs travel over the connections of run data, which open at their first use."""

    def __init__(self, client: Client, namespace: str, job_id: str, retry: Retry) -> None:
        self._client = client
        self._job = (namespace, job_id)
        self._retry = retry
        self._remote = open_remote(client, self._job, retry)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._remote.__exit__()

    def write(self, blobs: Mapping[str, Buffer], progress: Callable[[int], None] = lambda _: None) -> None:
        """Store blobs of at most one chunk each. Only a single blob may be empty. Raises: OrchError."""
        if len(blobs) <= 1 and all(len(data) <= SMALL_BYTES for data in blobs.values()):  # one request, not three
            for name, data in blobs.items():
                request = api.put_blob(name, bytes(data), job=self._job[1], namespace=self._job[0])
                self._retry(partial(request.send, self._client))
            return
        try:
            self._send(blobs, progress)
        except ChunksMissing:  # the servers have dropped uncommitted chunks during an outage
            self._send(blobs, progress)

    def _send(self, blobs: Mapping[str, Buffer], progress: Callable[[int], None]) -> None:
        with Sender(self._remote, progress) as sender:
            digests = {name: sender.add(bytes(data)) for name, data in blobs.items()}
            sender.flush()
        self._retry(partial(commit_blobs, self._client, self._job, digests))
