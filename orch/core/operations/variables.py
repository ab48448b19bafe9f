"""Variables: small maps of strings. They arrive here encrypted, so no command contains their items."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context
from orch.core.operations.stored import RecordOperation, ResultResponse, Stored
from orch.core.state.snapshot import Snapshot
from orch.model.command import RootKeyDelete, RootKeyUpsert, VarApplyState
from orch.model.errors import BadRequest, NotFound, UserError
from orch.model.responses.write_responses import WriteResponse
from orch.model.run_data.names import MAX_VARIABLE_BYTES
from orch.model.spec.files.durations import parse_duration
from orch.model.tenants.security import RootKey, StoredVariable, VariableLock
from orch.model.values import HOUR, SECOND

PATH: Final = re.compile(r"[a-zA-Z0-9-_~/]{1,128}")
SHORTEST_TTL: Final = 10 * SECOND
LONGEST_TTL: Final = 24 * HOUR
DEFAULT_TTL: Final = 15 * SECOND
DEFAULT_LOCK_DELAY: Final = 15 * SECOND
OWN: Final = ("jobs", "job-templates", "sentinel")
"""The paths that are allowed below `nomad/`. The rest of that prefix is reserved."""


def check(path: str, items: Mapping[str, str]) -> None:
    """Raises: BadRequest for an invalid or reserved path, or for items that are too large."""
    if not PATH.fullmatch(path):
        raise BadRequest(f'the path "{path}" must be 1 to 128 letters, digits, "-", "_", "~" and "/"')
    first, _, rest = path.partition("/")
    if first == "nomad" and not rest:
        raise BadRequest(
            'the path "nomad" is reserved: use a path in "nomad/jobs", "nomad/job-templates" or "nomad/sentinel"'
        )
    if first == "nomad" and rest.split("/")[0] not in OWN:
        raise BadRequest(
            'paths in "nomad/" are reserved, except for "nomad/jobs", "nomad/job-templates" and "nomad/sentinel"'
        )
    if first == "nomad" and rest.startswith("job-templates/") and rest.count("/") > 1:
        raise BadRequest('a job template\'s path has one name after the prefix, such as "nomad/job-templates/web"')
    if sum(len(name.encode()) + len(value.encode()) for name, value in items.items()) > MAX_VARIABLE_BYTES:
        raise BadRequest("the keys and values of a variable must not exceed 64 KiB together")


def check_write(namespace: str, lock: VariableLock | None) -> None:
    """Raises: BadRequest for the wildcard namespace, or for a new lock whose TTL is out of range."""
    if namespace == "*":
        raise BadRequest('a variable is written to one namespace: replace "*" with its name')
    if lock is not None and not SHORTEST_TTL <= lock.ttl <= LONGEST_TTL:
        raise BadRequest("set the lock's TTL to at least 10s and at most 24h")


def new_lock(lock_id: str, ttl: str, lock_delay: str) -> VariableLock:
    """A lock; an empty duration gets its default. Raises: BadRequest for an invalid duration."""
    try:
        return VariableLock(
            id=lock_id,
            ttl=parse_duration(ttl) if ttl else DEFAULT_TTL,
            lock_delay=parse_duration(lock_delay) if lock_delay else DEFAULT_LOCK_DELAY,
        )
    except ValueError as error:
        raise BadRequest(str(error)) from error


@operation("variable.apply")
class ApplyVariable(Operation[ResultResponse]):
    """Set, delete, lock or unlock a variable. `op` is as in `VarApplyState`."""

    op: str
    var: StoredVariable

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[ResultResponse]:
        stamped = replace(self.var, create_time=context.now, modify_time=context.now)
        return Decision((VarApplyState(op=self.op, var=stamped),), lambda index: {"Index": index})


@operation("keyring.rotate")
class RotateRootKey(RecordOperation[RootKey]):
    """Store an active or prepublished root key. The response omits the key material."""

    key: RootKey
    rewrapped: tuple[RootKey, ...] = ()
    """Stored root keys, wrapped by a new master key."""

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[RootKey]]:
        commands = [
            RootKeyUpsert(root_key=replace(stored, wrapped_keys=key.wrapped_keys))
            for key in self.rewrapped
            if (stored := snapshot.root_key(key.key_id)) is not None
        ]
        commands.append(RootKeyUpsert(root_key=self.key))
        return Decision(tuple(commands), lambda index: Stored(index, replace(self.key, wrapped_keys=())))


@operation("keyring.delete")
class DeleteRootKey(Operation[WriteResponse]):
    """Delete a root key. `is_forced`: even if running tasks may hold workload identities that it signed."""

    key_id: str
    is_forced: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        key = snapshot.root_key(self.key_id)
        if key is None:
            raise NotFound("root key not found: see `orch operator root keyring list`")
        if key.state == "active":
            raise UserError("this root key is the active key: run `orch operator root keyring rotate` first")
        if any(variable.key_id == key.key_id for variable in snapshot.variables()):
            raise UserError("variables are still encrypted with this root key: rotate with -full to re-encrypt them")
        if context.settings.has_acl and not self.is_forced and (jobs := sorted(_jobs_signed_by(key, snapshot))):
            raise UserError(
                f"running tasks of {len(jobs)} job(s), such as {jobs[0]}, may hold workload identities that this root "
                "key signed: wait until their allocations have ended, or invalidate the identities with -force"
            )
        return write(RootKeyDelete(key_id=key.key_id))


def _jobs_signed_by(key: RootKey, snapshot: Snapshot) -> set[str]:
    """The jobs with a live allocation that exposes an identity, and is older than the key's last change."""
    jobs: set[str] = set()
    if key.state == "prepublished":
        return jobs
    for alloc in snapshot.allocs():
        if alloc.is_terminal or alloc.create_index > key.modify_index:
            continue
        job = snapshot.job_of(alloc)
        group = None if job is None else job.group(alloc.task_group)
        if group is None:
            continue
        identities = (identity for task in group.tasks for identity in (task.identity, *task.identities))
        if any(identity is not None and (identity.env or identity.file) for identity in identities):
            jobs.add(f"{alloc.namespace}/{alloc.job_id}")
    return jobs
