"""Reads the cluster to migrate from. This module sends only GET requests, and no other module has its client."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from orch.cli.failure import Failure, said
from orch.cli.lookup import path
from orch.client.sync_client import Client
from orch.model.errors import Forbidden, NotFound, OrchError
from orch.model.values import Json

Progress = Callable[[str, int, int], None]
"""Receives what is being done, and how many of how many objects are done."""

PAGE_SIZE: Final = 100
BUILT_IN_POOLS: Final = ("default", "all")
NOT_COPIED: Final = {
    "ACL tokens": ("/v1/acl/tokens", {}),
    "auth methods": ("/v1/acl/auth-methods", {}),
    "binding rules": ("/v1/acl/binding-rules", {}),
    "CSI volumes": ("/v1/volumes", {"type": "csi", "namespace": "*"}),
    "dynamic host volumes": ("/v1/volumes", {"type": "host", "namespace": "*"}),
}
"""Objects with secrets that the API does not return, or with data on the old nodes."""


@dataclass
class Inventory:
    """What the source holds. `objects` is by kind, in the order in which the kinds depend on each other."""

    objects: dict[str, list[Json]] = field(default_factory=dict)
    not_copied: dict[str, int] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


def signing_keys(client: Client) -> frozenset[str]:
    """The IDs of a cluster's public keys, which identify the cluster under any address."""
    try:
        return frozenset(key["kid"] for key in client.get("/.well-known/jwks.json").data["keys"])
    except (OrchError, KeyError, TypeError):  # Nomad before 1.7
        return frozenset()


def is_absent_feature(error: OrchError) -> bool:
    """Whether a list failed because the cluster's version, edition or configuration lacks the feature."""
    return isinstance(error, NotFound) or vars(error).get("status") == 501 or "ACL support disabled" in str(error)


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
            objects = self._objects(namespace, job_ids, with_secrets=with_secrets)
            counts = {name: len(self._list(where, **params)) for name, (where, params) in NOT_COPIED.items()}
        except OrchError as error:
            if isinstance(error, Failure):
                raise
            raise Failure(f"Error: cannot read the source cluster: {said(error)}") from error
        return Inventory(objects, {name: count for name, count in counts.items() if count}, self._warnings)

    def _check_access(self) -> None:
        """Lists silently omit what a token may not read, so anything but a management token gets a warning."""
        if not isinstance(self._client.get("/v1/regions").data, list):
            raise Failure(f"{self._client.address} is not the HTTP API of a Nomad cluster")
        try:
            token = self._client.get("/v1/acl/token/self").data
        except OrchError as error:
            if "ACL support disabled" in str(error):
                return
            if not isinstance(error, Forbidden | NotFound):
                raise
            token = None
        if not token or token["AccessorID"] == "anonymous":
            raise Failure("The source cluster has ACLs: set ORCH_MIGRATE_TOKEN or -from-token to a management token")
        if token["Type"] != "management" and token["AccessorID"] != "acls-disabled":
            self._warnings.append("The source token is not a management token: what it cannot read is left out.")

    def _objects(self, namespace: str, job_ids: Sequence[str], *, with_secrets: bool) -> dict[str, list[Json]]:
        namespaces = [one for one in self._list("/v1/namespaces") if namespace in ("*", one["Name"])]
        if not namespaces and namespace != "*":
            raise Failure(f'The source cluster has no namespace "{namespace}"')
        jobs = [one for one in self._list("/v1/jobs", namespace=namespace) if not one.get("ParentID")]
        if unknown := sorted(set(job_ids) - {one["ID"] for one in jobs}):
            raise Failure(f'The source cluster has no job "{unknown[0]}"; periodic and dispatched runs are not copied')
        jobs = [one for one in jobs if not job_ids or one["ID"] in job_ids]
        variables = self._list("/v1/vars", namespace=namespace)
        return {
            "node pool": [one for one in self._list("/v1/node/pools") if one["Name"] not in BUILT_IN_POOLS],
            "quota": self._list("/v1/quotas"),
            "namespace": namespaces,
            "ACL policy": self._each("ACL policies", self._list("/v1/acl/policies"), self._policy),
            "ACL role": self._list("/v1/acl/roles"),
            "variable": self._each("variables", variables, self._variable) if with_secrets else variables,
            "job": self._each("jobs", jobs, self._job),
        }

    def _list(self, where: str, **params: str) -> list[Json]:
        """All pages of a list; empty if the cluster lacks the feature or the token may not list."""
        try:
            return list(self._pages(where, params))
        except Forbidden:
            self._warnings.append(f"The source token may not list {where}.")
        except OrchError as error:
            if not is_absent_feature(error):
                raise
        return []

    def _pages(self, where: str, params: Mapping[str, str]) -> Iterator[Json]:
        token, seen = "", set[str]()
        while True:
            found, meta = self._client.get(where, per_page=PAGE_SIZE, next_token=token or None, **params)
            if not isinstance(found, list | None):
                raise Failure(f"The source cluster's response to {where} is not a list")
            yield from found or ()
            if not (token := meta.next_token):
                return
            if token in seen:
                raise Failure(f"The source cluster repeats a page of {where}: does a proxy drop the query string?")
            seen.add(token)

    def _each(self, what: str, stubs: Sequence[Json], read: Callable[[Json], Json]) -> list[Json]:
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

    def _policy(self, stub: Json) -> Json:
        return dict(self._client.get(path("acl", "policy", stub["Name"])).data)

    def _variable(self, stub: Json) -> Json:
        return dict(self._client.get(path("var", *stub["Path"].split("/")), namespace=stub["Namespace"]).data)

    def _job(self, stub: Json) -> Json:
        """The job, with the file that it was submitted as, if the source has kept that."""
        where, namespace = path("job", stub["ID"]), stub["Namespace"]
        job = self._client.get(where, namespace=namespace).data
        try:
            submission = self._client.get(f"{where}/submission", namespace=namespace, version=job["Version"]).data
        except NotFound:
            submission = None
        return {**job, "Submission": submission}
