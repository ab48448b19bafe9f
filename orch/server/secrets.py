"""What a server does with root keys: it encrypts and decrypts variables, and signs workload identities."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Mapping
from typing import Any, Final, final

from msgspec.structs import replace

from orch.common.clock import Clock, Ids
from orch.common.protocols import to_server
from orch.common.protocols.messages import ReadVariables, SignIdentity
from orch.common.protocols.watch_messages import CatalogResult
from orch.common.storage.audit_log import AuditLog
from orch.common.storage.keyring import Keyring, key_id_of
from orch.core.acl.acl import ACL, MANAGEMENT
from orch.core.acl.principals import principal_of_claims
from orch.core.acl.workload_identity import alloc_on_node, workload_claims
from orch.core.state.snapshot import Snapshot
from orch.model.command import RootKeyUpsert
from orch.model.errors import Forbidden, SystemFailure
from orch.model.method import Binding
from orch.model.tenants.security import RootKey, StoredVariable
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica

KEY_SECONDS: Final = 10.0
"""How long a write waits for the first root key of a new cluster."""

KNOWN_IDENTITIES: Final = 10_000
"""Size of the cache of verified workload identities: verifying a signature takes longer than most requests."""
KNOWN_FOR: Final = 300 * SECOND
"""The cache starts over after this time, since most of its identities belong to tasks that have ended."""
SEES: Final = ("list", "read")
"""Either capability shows a variable's metadata."""
UNKNOWN_KEY: Final = "the workload identity was not signed by a root key of this cluster"


@final
class Secrets:
    """One server's keyring, and the operations that need it."""

    def __init__(self, keyring: Keyring, *, region: str, has_acl: bool, clock: Clock, ids: Ids) -> None:
        self.keyring = keyring
        self._has_acl = has_acl
        self._region = region
        self._clock = clock
        self._ids = ids
        self._known: dict[str, tuple[str, Mapping[str, Any]]] = {}
        self._known_since = 0
        self._audited: set[tuple[object, ...]] = set()
        self.audit: AuditLog | None = None

    async def make_key(self, replica: Replica) -> RootKey:
        """Create a root key and make it the active key."""
        key = await asyncio.to_thread(self.keyring.make, self._ids(), now=self._clock.now())
        await replica.propose(RootKeyUpsert(root_key=key))
        return key

    async def key(self, replica: Replica) -> RootKey:
        """The active root key. Waits while a new cluster's first leader creates it. Raises: SystemFailure."""
        deadline = asyncio.get_running_loop().time() + KEY_SECONDS
        while (key := active_key(replica.store.snapshot())) is None:
            if asyncio.get_running_loop().time() > deadline:
                raise SystemFailure("there is no root key yet: try again when the cluster has a leader")
            await replica.changed(0.1)
        return key

    def seal(self, key: RootKey, namespace: str, path: str, items: Mapping[str, str]) -> StoredVariable:
        """A variable, encrypted for the log."""
        data = self.keyring.seal(key, f"{namespace}/{path}", json.dumps(items).encode())
        return StoredVariable(namespace=namespace, path=path, data=data, key_id=key.key_id)

    def items(self, variable: StoredVariable, state: Snapshot) -> dict[str, str]:
        """A variable's decrypted items. Raises: StorageError when decryption fails."""
        key = state.root_key(variable.key_id)
        if key is None:
            return {}
        place = f"{variable.namespace}/{variable.path}"
        items: dict[str, str] = json.loads(self.keyring.unseal(key, place, variable.data))
        return items

    def claims(self, token: str, state: Snapshot) -> Mapping[str, Any]:
        """The claims of a workload identity. Raises: Forbidden if this cluster did not sign it, or it has expired."""
        found = self._known.get(token)
        if found is None:
            if len(self._known) >= KNOWN_IDENTITIES or self._clock.now() - self._known_since > KNOWN_FOR:
                self._known.clear()
                self._known_since = self._clock.now()
            key = _key_of(token, state)
            found = self._known[token] = key.key_id, self.keyring.claims(key, token)
        key_id, claims = found
        if state.root_key(key_id) is None:
            raise Forbidden(UNKNOWN_KEY)
        if claims.get("exp") and claims["exp"] <= self._clock.now() // SECOND:
            raise Forbidden("the workload identity has expired")
        return claims

    # --- for nodes -------------------------------------------------------------------------------------------------

    def read(self, request: ReadVariables, state: Snapshot) -> dict[str, str] | list[str] | StoredVariable | None:
        """The items or metadata of a variable (None if it does not exist), or the sorted paths below a prefix.

        Raises: Forbidden for a variable that the task may not read; submitting a job must not reveal every secret.
        """
        acl = self._acl_of(request, state)
        if request.path:
            found = state.variable(request.namespace, request.path)
            if request.only_metadata and _allows(acl, request):
                return found and _metadata(found)
            is_allowed = acl.allows_variable(request.namespace, request.path, "read")
            if found is not None or not is_allowed:
                self._record(request, found.modify_index if found and is_allowed else None)
            if not is_allowed:
                where = f'"{request.path}" of namespace "{request.namespace}"'
                raise Forbidden(f'task "{request.task}" may not read variable {where}: give its job a policy for it')
            return None if found is None else self.items(found, state)
        paths = [one.path for one in state.variables(request.namespace) if one.path.startswith(request.prefix)]
        return sorted(path for path in paths if acl.allows_variable(request.namespace, path, "list"))

    def read_ahead(self, request: ReadVariables, state: Snapshot) -> CatalogResult | None:
        """A variable that a task is likely to read; None if the task may not.

        That is no denial for the audit log, because the task may never ask. Raises: Forbidden for another node's task.
        """
        if not _allows(self._acl_of(request, state), request):
            return None
        if (found := state.variable(request.namespace, request.path)) is None:
            return CatalogResult()
        if request.only_metadata:
            return CatalogResult(metadata=_metadata(found))
        self._record(request, found.modify_index)
        return CatalogResult(metadata=_metadata(found), items=self.items(found, state))

    def _record(self, request: ReadVariables, version: int | None) -> None:
        """Audit a task's first read of each version of a variable; templates poll. `version` is None for a denial."""
        key = (request.alloc_id, request.task, request.namespace, request.path, version)
        if self.audit is None or key in self._audited:
            return
        if len(self._audited) >= KNOWN_IDENTITIES:
            self._audited.clear()
        self._audited.add(key)
        entry = {
            "request_id": self._ids(), "kind": "secret-read", "outcome": "denied" if version is None else "success",
            "status": 403 if version is None else 200, "accessor": f"alloc:{request.alloc_id}",
            "remote": f"node:{request.node_id}", "method": "RPC", "route": to_server.READ_VARIABLES.name,
            "object": {"namespace": request.namespace, "path": request.path, "task": request.task},
        }  # fmt: skip
        self.audit.write(self._clock.now(), entry)

    def _acl_of(self, request: ReadVariables, state: Snapshot) -> ACL:
        _check_node(request.node_id, request.secret_id, state)
        if not self._has_acl:
            return MANAGEMENT
        alloc_on_node(state, request.alloc_id, request.node_id)
        claims = {"nomad_allocation_id": request.alloc_id, "nomad_task": request.task}
        return principal_of_claims(state, claims).acl

    def bindings(self, replica: Replica) -> Iterator[Binding]:
        """Serve tasks, which may start before a follower has their allocation or a new cluster has its first key."""

        async def catch_up(alloc_id: str) -> None:
            if replica.store.snapshot().alloc(alloc_id) is None:
                await replica.read_barrier()

        async def read(request: ReadVariables) -> dict[str, str] | list[str] | StoredVariable | None:
            await catch_up(request.alloc_id)
            return self.read(request, replica.store.snapshot())

        async def sign(request: SignIdentity) -> str:
            await catch_up(request.alloc_id)
            await self.key(replica)
            return self.sign(request, replica.store.snapshot())

        yield to_server.READ_VARIABLES.bind(read)
        yield to_server.SIGN_IDENTITY.bind(sign)

    def sign(self, request: SignIdentity, state: Snapshot) -> str:
        """Sign a task's or service's workload identity. Raises: Forbidden for another node's allocation, NotFound."""
        _check_node(request.node_id, request.secret_id, state)
        alloc = alloc_on_node(state, request.alloc_id, request.node_id)
        claims, ttl = workload_claims(state, alloc, request.task, request.name, self._region)
        return self.sign_claims(claims, ttl, state)

    def sign_claims(self, claims: Mapping[str, object], ttl: int, state: Snapshot) -> str:
        """A token with these claims, valid for this many ns (0: no expiry). Raises: SystemFailure without a key."""
        key, now = active_key(state), self._clock.now() // SECOND
        if key is None:
            raise SystemFailure("there is no root key yet: try again when the cluster has a leader")
        end = {"exp": now + ttl // SECOND} if ttl else {}
        return self.keyring.sign(key, {**claims, "iat": now, "nbf": now, **end, "jti": self._ids()})


def active_key(state: Snapshot) -> RootKey | None:
    """The root key that currently encrypts and signs."""
    return next((key for key in state.root_keys() if key.state == "active"), None)


def _allows(acl: ACL, request: ReadVariables) -> bool:
    capabilities = SEES if request.only_metadata else ("read",)
    return any(acl.allows_variable(request.namespace, request.path, one) for one in capabilities)


def _metadata(variable: StoredVariable) -> StoredVariable:
    return replace(variable, data=b"", key_id="", lock=None)


def _key_of(token: str, state: Snapshot) -> RootKey:
    """The root key that a workload identity's key ID refers to. Raises: Forbidden."""
    key = state.root_key(key_id_of(token))
    if key is None:
        raise Forbidden(UNKNOWN_KEY)
    return key


def _check_node(node_id: str, secret_id: str, state: Snapshot) -> None:
    node = state.node(node_id)
    if node is None or node.secret_id != secret_id:
        raise Forbidden(f"the secret of node {node_id} does not match")
