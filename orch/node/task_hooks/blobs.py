"""The socket through which a task reads its large arguments and its standard input, which the node fetches as chunks.

A request is a length of 8 bytes, and the names of blobs of the task's job, with spaces between them. The response has
each blob up to the first that does not exist, as `+`, a length of 8 bytes and the content, and then an HTTP status and
a text. After any status but 200, the task reads the remaining blobs through the task API, which is slower.
"""

from __future__ import annotations

import socket
from contextlib import closing
from typing import Final, final

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import fetch
from orch.common.run_data.wire import receive_exactly
from orch.core.run_data import protocol
from orch.model.errors import BadRequest
from orch.model.jobs.run import KeptWorkerRun, ScriptRun
from orch.model.run_data.stored import DIGEST_BYTES
from orch.model.runs.kinds import kind_of
from orch.node.task_hooks.results import QUEUED_CHUNKS, WorkerSocketHook

MAX_REQUEST_BYTES: Final = 256 << 10


@final
class BlobsHook(WorkerSocketHook):
    """Gives a task what its own identity may read through the API: the blobs of its job."""

    SOCKET = "secrets/blobs.sock"

    @property
    def is_needed(self) -> bool:
        """Whether the task's submitter may send data while the task runs."""
        return isinstance(kind_of(self.context.alloc.job), ScriptRun | KeptWorkerRun)

    def respond(self, connection: socket.socket, size: int, remote: Remote) -> str:
        """Send the blobs."""
        if size > MAX_REQUEST_BYTES:
            raise BadRequest(f"the names of the blobs have more than {MAX_REQUEST_BYTES} bytes")
        names = receive_exactly(connection, size).decode(errors="replace").split()
        alloc = self.context.alloc.alloc
        wanted = protocol.FindBlobs(job=(alloc.namespace, alloc.job_id), names=tuple(names))
        contents = remote.call(protocol.FIND_BLOBS, wanted)
        if any(len(content.chunks) > DIGEST_BYTES for content in contents):  # no error may interrupt a blob
            raise BadRequest("a blob has more than one chunk")
        digests = [content.chunks for content in contents if content.chunks]
        with closing(fetch(remote, digests, QUEUED_CHUNKS)) as chunks:
            for content in contents:
                data = next(chunks) if content.chunks else content.inline
                connection.sendall(b"+" + len(data).to_bytes(8))
                connection.sendall(data)
        return ""
