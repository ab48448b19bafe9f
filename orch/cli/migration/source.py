"""Reads the cluster to migrate from. This module sends only GET requests, and no other module has its client."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, TypeVar, final

from orch.cli.failure import Failure, said
from orch.model import responses
from orch.model.error_codes import ErrorCode
from orch.model.errors import Forbidden, NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Request
from orch.sdk.client.sync_client import Client

T = TypeVar("T")
Listed = TypeVar("Listed", bound=Mapping[str, object])
Progress = Callable[[str, int, int], None]
"""Receives what is being done, and how many of how many objects are done."""

PAGE_SIZE: Final = 100
BUILT_IN_POOLS: Final = ("default", "all")
NOT_COPIED: Final[Mapping[str, Request[Sequence[object]]]] = {
    "ACL tokens": api.get_acl_tokens(),
    "auth methods": api.get_acl_auth_methods(),
    "binding rules": api.get_acl_binding_rules(),
    "CSI volumes": api.get_volumes(type="csi", namespace="*"),
    "dynamic host volumes": api.get_volumes(type="host", namespace="*"),
}
"""Objects with secrets that the API does not return, or with data on the old nodes."""

if TYPE_CHECKING:

    class SourceJob(responses.Job):
        """A job, with the file that it was submitted as, if the source has kept that."""

        Submission: responses.JobSource | None


@dataclass
class Inventory:
    """What the source holds. `others` is by kind, in the order in which the kinds depend on each other."""

    others: dict[str, Sequence[Mapping[str, object]]] = field(default_factory=dict)
    jobs: list[SourceJob] = field(default_factory=list)
    not_copied: dict[str, int] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    @property
    def counts(self) -> dict[str, int]:
        """The number of objects by kind."""
        return {kind: len(found) for kind, found in self.others.items()} | {"job": len(self.jobs)}


def signing_keys(client: Client) -> frozenset[str]:
    """The IDs of a cluster's public keys, which identify the cluster under any address."""
    try:
        return frozenset(key["kid"] for key in client.get("/.well-known/jwks.json").data["keys"])
    except OrchError, KeyError, TypeError:  # Nomad before 1.7
        return frozenset()


def is_absent_feature(error: OrchError) -> bool:
    """Whether a list failed because the cluster's version, edition or configuration lacks the feature."""
    return isinstance(error, NotFound) or error.error_code in (ErrorCode.UNSUPPORTED, ErrorCode.ACL_DISABLED)


@final
class Source:
    """A read-only view of a Nomad or orch cluster."""

    def __init__(self, client: Client, progress: Progress) -> None:
        self._client = client
        self._progress = progress
        self._warnings: list[str] = []

    def keys(self) -> frozenset[str]:
        """See `signing_keys`."""
        return signing_keys(self._client)

    def read(self, namespace: str, job_ids: Sequence[str], *, with_secrets: bool) -> Inventory:
        """Read one namespace or (`*`) all, and these jobs or all. Variables have their items only `with_secrets`.

        Raises: Failure.
        """
        try:
            self._check_access()
            others, jobs = self._objects(namespace, job_ids, with_secrets=with_secrets)
            counts = {name: len(self._list(request)) for name, request in NOT_COPIED.items()}
        except OrchError as error:
            if isinstance(error, Failure):
                raise
            raise Failure(f"Error: cannot read the source cluster: {said(error)}") from error
        return Inventory(others, jobs, {name: count for name, count in counts.items() if count}, self._warnings)

    def _check_access(self) -> None:
        """Lists silently omit what a token may not read, so anything but a management token gets a warning."""
        if not isinstance(api.get_regions().send(self._client), list):
            raise Failure(f"{self._client.address} is not the HTTP API of a Nomad cluster")
        try:
            token = api.get_acl_token_self().send(self._client)
        except OrchError as error:
            if error.error_code is ErrorCode.ACL_DISABLED:
                return
            if not isinstance(error, Forbidden | NotFound):
                raise
            token = None
        if not token or token["AccessorID"] == "anonymous":
            raise Failure("The source cluster has ACLs: set ORCH_MIGRATE_TOKEN or -from-token to a management token")
        if token["Type"] != "management" and token["AccessorID"] != "acls-disabled":
            self._warnings.append("The source token is not a management token: what it cannot read is left out.")

    def _objects(
        self, namespace: str, job_ids: Sequence[str], *, with_secrets: bool
    ) -> tuple[dict[str, Sequence[Mapping[str, object]]], list[SourceJob]]:
        namespaces = [one for one in self._list(api.get_namespaces()) if namespace in ("*", one["Name"])]
        if not namespaces and namespace != "*":
            raise Failure(f'The source cluster has no namespace "{namespace}"')
        jobs = [one for one in self._list(api.get_jobs(namespace=namespace)) if not one.get("ParentID")]
        if unknown := sorted(set(job_ids) - {one["ID"] for one in jobs}):
            raise Failure(f'The source cluster has no job "{unknown[0]}"; periodic and dispatched runs are not copied')
        jobs = [one for one in jobs if not job_ids or one["ID"] in job_ids]
        variables = self._list(api.get_vars(namespace=namespace))
        return {
            "node pool": [one for one in self._list(api.get_node_pools()) if one["Name"] not in BUILT_IN_POOLS],
            "quota": self._list(api.get_quotas()),
            "namespace": namespaces,
            "ACL policy": self._each("ACL policies", self._list(api.get_acl_policies()), self._policy),
            "ACL role": self._list(api.get_acl_roles()),
            "variable": self._each("variables", variables, self._variable) if with_secrets else variables,
        }, self._each("jobs", jobs, self._job)

    def _list(self, request: Request[Sequence[T]]) -> list[T]:
        """All pages of a list; empty if the cluster lacks the feature or the token may not list."""
        try:
            return list(self._pages(request))
        except Forbidden:
            self._warnings.append(f"The source token may not list {request.path}.")
        except OrchError as error:
            if not is_absent_feature(error):
                raise
        return []

    def _pages(self, request: Request[Sequence[T]]) -> Iterator[T]:
        where, token, seen = request.path, "", set[str]()
        while True:
            found, meta = self._client.get(where, per_page=PAGE_SIZE, next_token=token or None, **request.params)
            if not isinstance(found, list | None):
                raise Failure(f"The source cluster's response to {where} is not a list")
            yield from found or ()
            if not (token := meta.next_token):
                return
            if token in seen:
                raise Failure(f"The source cluster repeats a page of {where}: does a proxy drop the query string?")
            seen.add(token)

    def _each(self, what: str, stubs: Sequence[Listed], read: Callable[[Listed], T]) -> list[T]:
        found = []
        for number, stub in enumerate(stubs, 1):
            try:
                found.append(read(stub))
            except NotFound:  # deleted since it was listed
                pass
            except Forbidden:
                name = stub.get("Path") or stub.get("ID") or stub["Name"]
                self._warnings.append(f'The source token may list {what}, but not read "{name}".')
            self._progress(f"Reading {what}", number, len(stubs))
        return found

    def _policy(self, stub: responses.ACLPolicyListStub) -> responses.ACLPolicy:
        return api.get_acl_policy(stub["Name"]).send(self._client)

    def _variable(self, stub: responses.VariableMetadata) -> responses.Variable:
        return api.get_var(stub["Path"], namespace=stub["Namespace"]).send(self._client)

    def _job(self, stub: responses.JobListStub) -> SourceJob:
        id, namespace = stub["ID"], stub["Namespace"]
        job = api.get_job(id, namespace=namespace).send(self._client)
        try:
            submission = api.get_job_submission(id, namespace=namespace, version=job["Version"]).send(self._client)
        except NotFound:
            submission = None
        return {**job, "Submission": submission}
