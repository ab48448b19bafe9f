"""Resolves a client's token to its principal and ACL, against the current state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from hmac import compare_digest
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.acl.acl import ACL, MANAGEMENT, Workload
from orch.core.acl.capabilities import DENY
from orch.core.acl.policy import Rule, Rules, read_policy
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Forbidden, UserError
from orch.model.jobs.job import Job
from orch.model.options.server import ACL_ENABLED
from orch.model.run_data.names import release_of, secrets_path
from orch.model.runs.kinds import owns_secrets
from orch.model.tenants.security import OWNER_ACCESSOR, ACLPolicy, ACLToken

ANONYMOUS: Final = ACLToken(accessor_id="anonymous", name="Anonymous Token", type="client", policies=("anonymous",))
"""The token of requests that send no token: it has the policy `anonymous`, if that exists."""
OWNER: Final = ACLToken(accessor_id=OWNER_ACCESSOR, name="Cluster Owner", type="management")
"""The token of whoever holds Ray's token. Servers derive its secret, so the state has neither."""


class Principal(NamedTuple):
    """The caller of a request: its privileges, and its token (None for a workload, or when ACLs are disabled)."""

    acl: ACL = MANAGEMENT
    token: ACLToken | None = None
    alloc_id: str = ""
    """The allocation whose workload identity authenticated the request."""
    run: Job | None = None
    """Set while that allocation acts for its run's owner, whose token and privileges this principal then has."""

    @property
    def accessor(self) -> str:
        """Names the caller in job versions and the audit log, without a secret. Empty when ACLs are disabled."""
        if self.token is not None:
            return self.token.accessor_id
        return f"alloc:{self.alloc_id}" if self.alloc_id else ""


def is_on(settings: Mapping[str, object]) -> bool:
    """Whether these server settings enable ACLs."""
    return ACL_ENABLED.of(settings)


class Expired(UserError):
    """The token has expired."""

    status = 500


def principal_of_secret(state: Snapshot, secret: str, now: int, owner_secret: str = "") -> Principal:
    """The caller with this token secret; '' is anonymous. `now` is in ns.

    Raises: Forbidden for an unknown secret, Expired.
    """
    if owner_secret and secret.isascii() and compare_digest(secret, owner_secret):
        return _owner(owner_secret)
    token = state.acl_token_by_secret(secret) if secret else ANONYMOUS
    if token is None:
        raise Forbidden("Permission denied")
    if token.expiration_time and token.expiration_time <= now:
        raise Expired("ACL token expired")
    if token.type == "management":
        return Principal(MANAGEMENT, token)
    return Principal(_merged(tuple(map(_source, policies_of(state, token)))), token)


@lru_cache
def _owner(secret: str) -> Principal:
    return Principal(MANAGEMENT, replace(OWNER, secret_id=secret))


def policies_of(state: Snapshot, token: ACLToken) -> tuple[ACLPolicy, ...]:
    """A token's policies, attached directly or through roles. Policies that do not exist are ignored."""
    names = dict.fromkeys((*token.policies, *_names_by_role(state, token)))
    return tuple(policy for name in names if (policy := state.acl_policy(name)) is not None)


def _names_by_role(state: Snapshot, token: ACLToken) -> Iterator[str]:
    for link in token.roles:
        role = state.acl_role(link.get("ID", ""))
        for policy in () if role is None else role.policies:
            yield policy.get("Name", "")


def principal_of_claims(state: Snapshot, claims: Mapping[str, object]) -> Principal:
    """The task that a verified workload identity names.

    Raises: Forbidden when its allocation is terminal or garbage-collected.
    """
    alloc = state.alloc(str(claims.get("nomad_allocation_id", "")))
    if alloc is None or alloc.is_terminal:
        raise Forbidden("Permission denied")
    job = state.job_of(alloc)
    parent = job.parent_id if job is not None and job.parent_id else alloc.job_id
    own = Workload(alloc.namespace, parent, alloc.task_group, str(claims.get("nomad_task", "")))
    if job is not None and job.run is not None:
        if owns_secrets(job) and (job.run.release or release_of(job)):
            own = own._replace(release_path=secrets_path(job))
        if job.parent_id:
            own = own._replace(launch=job.id)
    return Principal(_merged(tuple(map(_source, workload_policies(state, own))), own), alloc_id=alloc.id)


def workload_policies(state: Snapshot, own: Workload) -> tuple[ACLPolicy, ...]:
    """The policies that a task has through its namespace, job, group or name."""
    return tuple(policy for policy in state.acl_policies() if _is_for(policy, own))


def confined_acl(policies: Iterable[ACLPolicy], namespace: str) -> ACL:
    """What the policies grant outside of namespaces, and in this one namespace."""
    return _merged(tuple(map(_source, policies)), only_namespace=namespace)


def _is_for(policy: ACLPolicy, own: Workload) -> bool:
    """Whether a policy is attached to this workload's namespace, job, group or task."""
    wanted = policy.job_acl or {}
    if not wanted.get("Namespace") or own.namespace in policy.deleted_namespaces:
        return False
    given = (wanted.get(name, "") for name in ("Namespace", "JobID", "Group", "Task"))
    return all(one in ("", has) for one, has in zip(given, own[:4], strict=True))


class _Source(NamedTuple):
    """The parts of a policy that decide its privileges."""

    text: str
    deleted_namespaces: tuple[str, ...]

    def rules(self) -> Rules:
        rules = read_policy(self.text, is_strict=False)
        spaces = (_emptied(rule) if rule.name in self.deleted_namespaces else rule for rule in rules.named["namespace"])
        return Rules({**rules.named, "namespace": tuple(spaces)}, rules.single)


def _source(policy: ACLPolicy) -> _Source:
    return _Source(policy.rules, policy.deleted_namespaces)


def _emptied(rule: Rule) -> Rule:
    """A rule that grants nothing, but still denies what it denied, and still hides the globs that it hid."""
    denials = (DENY,) if DENY in rule.capabilities else ()
    return Rule(rule.name, capabilities=denials, paths=tuple(map(_emptied, rule.paths or ())))


@lru_cache(maxsize=4096)
def _merged(sources: tuple[_Source, ...], workload: Workload | None = None, only_namespace: str = "") -> ACL:
    """Equal privileges give the same object, so streams can detect a change by identity."""
    return ACL((source.rules() for source in sources), workload=workload, only_namespace=only_namespace)
