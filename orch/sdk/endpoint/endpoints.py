"""An endpoint on a cluster: its URL, its status and its tokens."""

from __future__ import annotations

import logging
import secrets
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from orch.common.platform.private_files import write_private
from orch.model import responses
from orch.model.error_codes import ErrorCode
from orch.model.errors import Forbidden, OrchError, Unavailable
from orch.model.serving.endpoints import token_digest
from orch.sdk.client import api
from orch.sdk.cluster import Cluster, current
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.retries import patiently

log: Final = logging.getLogger("orch.sdk")

INGRESS_SECONDS: Final = 30.0
"""How long the first ingress of a cluster may take to start."""
POLL_SECONDS: Final = 0.2
SCALE_ATTEMPTS: Final = 5


@dataclass
class EndpointHandle:
    """An endpoint on a cluster. Its `job` has the logs, and stops the endpoint."""

    job: JobHandle

    def status(self) -> dict[str, Any]:
        """`JobState` and `Cause` as in `orch ls`, `URLs`, `Count`, `Problems` and `Points`.

        `State` is what a request meets: `ready`, `starting`, `sleeping`, `failed` or `stopped`.
        """
        return dict(self._status())

    def _status(self, *, sync: bool = False) -> responses.EndpointStatus:
        request = api.get_endpoint(self.job.id, namespace=self.job.namespace or None, sync=sync or None)
        return patiently(lambda: request.send(self.job.client))

    @property
    def url(self) -> str:
        """The URL that stands for the program's `/`. Raises: Unavailable if no ingress listens."""
        deadline = time.monotonic() + INGRESS_SECONDS
        while not (urls := (status := self._status())["URLs"]):
            if time.monotonic() > deadline:
                raise Unavailable(f"endpoint {self.job.id!r} has no URL: {'; '.join(status['Problems'] or ())}")
            time.sleep(POLL_SECONDS)
        return urls[0]

    def scale(self, replicas: int | str | tuple[int, int]) -> None:
        """Change the number of replicas, or their range, such as `"0..8"`. No replica restarts. Raises: TypeError."""
        from orch.sdk.launch.settings.serve_options import replica_range

        least, most = replica_range(replicas)
        self._status()  # raises NotFound for a job that is no endpoint
        for _ in range(SCALE_ATTEMPTS - 1):
            try:
                return self._set_range(least, most)
            except OrchError as error:
                # The load may change the count meanwhile. Over HTTP, only the code tells this error from others.
                if error.error_code is not ErrorCode.JOB_MODIFIED:
                    raise
        self._set_range(least, most)

    def _set_range(self, least: int, most: int) -> None:
        namespace = self.job.namespace or None
        job: Any = api.get_job(self.job.id, namespace=namespace).send(self.job.client)
        job["Orch"]["Endpoint"].update(MinReplicas=least, MaxReplicas=most)
        body = {"Job": job, "EnforceIndex": True, "JobModifyIndex": job["JobModifyIndex"]}
        api.put_job(self.job.id, body, namespace=namespace).send(self.job.client)

    def tokens(self) -> list[dict[str, Any]]:
        """The `Name`, `Owner` and `CreateTime` of each token."""
        request = api.get_endpoint_tokens(self.job.id, namespace=self.job.namespace or None)
        return [dict(token) for token in request.send(self.job.client)]

    def create_token(self, name: str) -> str:
        """A bearer token that can only call this endpoint. The servers keep no copy. `name` is for `revoke_token`.

        A run gets its own token instead, which calls all endpoints of its namespace and expires when the run ends.
        """
        secret = f"orch_{secrets.token_urlsafe(32)}"
        body = {"Digest": token_digest(secret)}
        request = api.put_endpoint_token(self.job.id, name, body, namespace=self.job.namespace or None)
        try:
            response = patiently(lambda: request.send(self.job.client))
        except Forbidden:
            if not self.job.client.socket_path:
                raise
            return self._run_token()
        for server in response["Unconfirmed"] or ():
            log.warning("the ingress of server %d may reject the token until that server responds again", server)
        return secret

    def _run_token(self) -> str:
        reply = patiently(lambda: self.job.client.get("/v1/runs/endpoint-token", namespace=self.job.namespace or None))
        return str(reply.data["Token"])

    @property
    def ca_file(self) -> str | None:
        """The path of the CA certificate that verifies `url`; None if the system's certificates apply."""
        client = self.job.client
        if not self._status()["HasClusterCertificate"]:
            return None
        if client.tls.ca or not client.socket_path:
            return client.tls.ca or None
        reply = patiently(lambda: client.get("/v1/runs/ingress-ca", namespace=self.job.namespace or None))
        if not reply.data["CA"]:
            return None
        path = Path(client.socket_path).with_name("ingress-ca.pem")  # in the task's secrets
        write_private(path, reply.data["CA"])
        return str(path)

    def revoke_token(self, name: str) -> None:
        """Delete a token, and end its open requests."""
        request = api.delete_endpoint_token(self.job.id, name, namespace=self.job.namespace or None)
        for server in request.send(self.job.client)["Unconfirmed"] or ():
            log.warning("the ingress of server %d may accept the token until that server responds again", server)


def endpoint(name: str, namespace: str = "", *, cluster: Cluster | None = None) -> EndpointHandle:
    """An existing endpoint. Raises: NotFound."""
    found = EndpointHandle(JobHandle((cluster or current()).client, name, namespace))
    found.status()
    return found
