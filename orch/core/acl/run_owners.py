"""The rights that a run has from its owner. They are read from the owner's token at each use, and never copied.

`server/api/http/run_scopes.py` says for which requests a run has these rights.
"""

from __future__ import annotations

import hmac
from typing import Final

from msgspec.structs import replace

from orch.core.acl.acl import ACL
from orch.core.acl.members import policy_name
from orch.core.acl.principals import ANONYMOUS, OWNER, Principal, confined_acl, policies_of
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Forbidden
from orch.model.jobs.job import Job
from orch.model.tenants.security import ACLPolicy, ACLToken

_FOR_MANAGEMENT: Final = ACLPolicy(
    rules="""
namespace "*" {
  policy = "write"
  variables {
    path "*" { capabilities = ["write", "destroy"] }
  }
}
host_volume "*" { policy = "write" }
node { policy = "read" }
"""
)


def owner_token(state: Snapshot, run: Job, now: int, owner_secret: str) -> ACLToken:
    """The token that has started the run. Raises: Forbidden if that token is no longer valid."""
    if run.owner_accessor == ANONYMOUS.accessor_id:
        return ANONYMOUS
    if run.owner_accessor == OWNER.accessor_id and owner_secret:
        return replace(OWNER, secret_id=owner_secret)
    token = state.acl_token(run.owner_accessor)
    if token is None or 0 < token.expiration_time <= now:
        raise Forbidden(
            f'Permission denied: the token that has started run "{run.id}" has expired or was revoked. '
            "Start the run again with a valid token"
        )
    return token


def owner_acl(state: Snapshot, run: Job, token: ACLToken) -> ACL:
    """The owner's rights in the run's namespace.

    No run has management rights, since whoever may exec in a task can use that task's identity. In a team's namespace,
    an operator's run therefore has the rights of a member.
    """
    if token.type != "management":
        return confined_acl(policies_of(state, token), run.namespace)
    return confined_acl((state.acl_policy(policy_name(run.namespace)) or _FOR_MANAGEMENT,), run.namespace)


def acting_for_owner(state: Snapshot, task: Principal, run: Job, token: ACLToken) -> Principal:
    """A task of the run, under its owner's name and with its owner's rights."""
    return Principal(owner_acl(state, run, token), replace(token, secret_id=""), task.alloc_id, run)


def endpoint_secret(state: Snapshot, run: Job, token: ACLToken) -> str:
    """The bearer token with which the run calls the endpoints of its namespace; empty if its owner could create none.

    The secret follows from the owner's secret, so nothing is stored, and nothing is left when the run has ended.
    """
    if not (token.secret_id and owner_acl(state, run, token).allows(run.namespace, "submit-job")):
        return ""
    name = repr(("endpoints", run.namespace, run.id, run.create_index))
    return f"orch_run_{hmac.new(token.secret_id.encode(), name.encode(), 'sha256').hexdigest()}"
