"""ACL operations: bootstrap, tokens and policies."""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from orch.core.acl.policy import BadPolicy, read_policy
from orch.core.acl.principals import OWNER
from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context
from orch.core.operations.federation import leave_at_bootstrap
from orch.core.operations.stored import RecordOperation, Stored, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.revocations import commands_to_store, record_of
from orch.model.command import (
    ACLPolicyDelete,
    ACLPolicyUpsert,
    ACLTokenBootstrap,
    ACLTokenDelete,
    ACLTokenUpsert,
    OneTimeTokenDelete,
    OneTimeTokenExpire,
    OneTimeTokenUpsert,
)
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest, Forbidden, UserError
from orch.model.lang.hcl.suggest import did_you_mean
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.spec.faults import describe
from orch.model.spec.files.durations import format_duration
from orch.model.tenants.security import ACLPolicy, ACLToken, OneTimeToken
from orch.model.values import HOUR, MINUTE, SECOND

NAME: Final = re.compile(r"[a-zA-Z0-9-]{1,128}")
UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.I)
MAX_DESCRIPTION: Final = 256
ONE_TIME: Final = 10 * MINUTE
"""How long a one-time token can be exchanged."""
EXPIRED_GC_AFTER: Final = HOUR
"""How long an expired token is still listed."""
EXPIRED_GC_BATCH: Final = 100


def reject(what: str, problems: Iterable[str]) -> None:
    """Raises: BadRequest that lists the problems, if there are any."""
    found = tuple(problems)
    if found:
        raise BadRequest(f"the {what} is invalid: {describe(found)}")


def require_policies(names: Iterable[str], snapshot: Snapshot) -> None:
    """Raises: BadRequest for a policy that does not exist, since its denials would not apply."""
    for name in names:
        if snapshot.acl_policy(name) is None:
            near = did_you_mean(name[:128], [policy.name for policy in snapshot.acl_policies()])
            advice = f".{near}" if near else ": see `orch acl policy list`"
            raise BadRequest(f"ACL policy {name} does not exist{advice}")


def with_hash[R: Record](record: R) -> R:
    """The record with `hash` set to the hash of its content, which replication between regions compares."""
    plain = replace(record, hash="", create_index=0, modify_index=0)
    return replace(record, hash=b64encode(sha256(pack(plain)).digest()).decode())


# --- bootstrap -------------------------------------------------------------------------------------------------------


@operation("acl.bootstrap")
class BootstrapACL(RecordOperation[ACLToken]):
    """Create the first management token. `secret` chooses its secret, and `reset_index` allows a second bootstrap."""

    secret: str = ""
    reset_index: int = 0

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLToken]]:
        secret, done = self.secret, snapshot.acl_bootstrap_index()
        if secret and not UUID.fullmatch(secret):
            raise BadRequest("invalid acl token")
        if done and self.reset_index != done:
            raise BadRequest(f"ACL bootstrap already done (reset index: {done})")
        token = ACLToken(
            accessor_id=context.ids(),
            secret_id=secret or context.ids(),
            name="Bootstrap Token",
            type="management",
            is_global=True,
            create_time=context.now,
        )
        command = ACLTokenBootstrap(token=with_hash(token), reset_index=self.reset_index)
        return Decision((command, *leave_at_bootstrap(snapshot, context)), stored(command.token))


# --- tokens ----------------------------------------------------------------------------------------------------------


@operation("acl.token.upsert", lock="acl.token")
class UpsertToken(RecordOperation[ACLToken]):
    """Create or update a token.

    An unknown accessor ID with a secret ID uploads a client token that was created elsewhere.
    """

    token: ACLToken

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLToken]]:
        wanted = self.token
        existing = snapshot.acl_token(wanted.accessor_id) if wanted.accessor_id else None
        is_upload = bool(wanted.accessor_id) and existing is None
        if is_upload and not wanted.secret_id:
            raise BadRequest(
                f"ACL token {wanted.accessor_id} does not exist: see `orch acl token list`, "
                "or add the missing secret ID to upload the token"
            )
        if is_upload:
            reject("token", _upload_problems(wanted, snapshot))
        if existing is not None:
            reject("token", _update_problems(wanted, existing))
        token = replace(wanted, roles=tuple(_roles(wanted, snapshot)), policies=tuple(dict.fromkeys(wanted.policies)))
        if existing is not None:
            kept = ("secret_id", "create_time", "expiration_time", "expiration_ttl", "is_global")
            token = replace(token, **{name: getattr(existing, name) for name in kept})
        reject("token", _token_problems(token, context, is_new=existing is None))
        require_policies(token.policies, snapshot)
        if existing is None:
            token = new_token(token, context)
        if is_upload:
            token = replace(token, accessor_id=wanted.accessor_id, secret_id=wanted.secret_id)
        token = with_hash(token)
        commands = (*delete_expired(snapshot, context), ACLTokenUpsert(tokens=(token,)))
        return Decision(commands, stored(token, existing))


def _upload_problems(token: ACLToken, snapshot: Snapshot) -> Iterator[str]:
    if token.type == "management":
        yield "cannot upload management tokens: upload a client token"
    if not UUID.fullmatch(token.accessor_id) or not UUID.fullmatch(token.secret_id):
        yield "AccessorID and SecretID must be UUIDs"
    if token.accessor_id == token.secret_id:
        yield "SecretID must differ from AccessorID, which is public"
    if snapshot.acl_token_by_secret(token.secret_id) is not None or snapshot.acl_token(token.secret_id) is not None:
        yield "SecretID is already in use"


def _update_problems(wanted: ACLToken, existing: ACLToken) -> Iterator[str]:
    """Attempts to change a field that is fixed at creation. A field that the request leaves out stays as it is."""
    if wanted.is_global and not existing.is_global:
        yield "a local token cannot become global"
    if wanted.expiration_ttl not in (0, existing.expiration_ttl):
        yield "a token's ExpirationTTL is fixed: create a new token"
    if wanted.expiration_time // SECOND not in (0, existing.expiration_time // SECOND):
        yield "a token's ExpirationTime is fixed: create a new token"
    if wanted.secret_id not in ("", existing.secret_id):
        yield "cannot update SecretID"


def new_token(token: ACLToken, context: Context) -> ACLToken:
    """The token with new accessor and secret IDs, and with its creation and expiration times set."""
    return replace(
        token,
        accessor_id=context.ids(),
        secret_id=context.ids(),
        create_time=context.now,
        expiration_time=token.expiration_time or (context.now + token.expiration_ttl if token.expiration_ttl else 0),
    )


def delete_expired(snapshot: Snapshot, context: Context) -> tuple[ACLTokenDelete, ...]:
    """The command that deletes long-expired tokens, written whenever tokens are created."""
    latest = context.now - EXPIRED_GC_AFTER
    old = [one.accessor_id for one in snapshot.acl_tokens() if 0 < one.expiration_time < latest]
    return (ACLTokenDelete(accessor_ids=tuple(old[:EXPIRED_GC_BATCH])),) if old else ()


def _roles(token: ACLToken, snapshot: Snapshot) -> Iterator[Mapping[str, str]]:
    for link in token.roles:
        named = link.get("ID") or link.get("Name") or ""
        role = snapshot.acl_role(named) if link.get("ID") else snapshot.acl_role_by_name(named)
        if role is None:
            raise BadRequest(f"ACL role {named} does not exist: see `orch acl role list`")
        yield {"ID": role.id, "Name": role.name}


def _token_problems(token: ACLToken, context: Context, *, is_new: bool) -> Iterator[str]:
    if len(token.name) > MAX_DESCRIPTION:
        yield f"the token's name is limited to {MAX_DESCRIPTION} characters"
    if token.type not in ("client", "management"):
        yield 'the token\'s type must be "client" or "management"'
    elif token.type == "client" and not (token.policies or token.roles):
        yield "a client token needs a policy or a role"
    elif token.type == "management" and (token.policies or token.roles):
        yield "a management token may do everything, so it takes no policies or roles"
    if not is_new or not (token.expiration_ttl or token.expiration_time):
        return
    lasts = token.expiration_time - context.now if token.expiration_time else token.expiration_ttl
    least, most = context.settings.token_min_ttl, context.settings.token_max_ttl
    if lasts < 0:
        yield "the token would already be expired"
    if lasts < least:
        yield f"a token must last at least {format_duration(least)}, not {format_duration(lasts)}"
    if lasts > most:
        yield f"a token may last at most {format_duration(most)}, not {format_duration(lasts)}"


@operation("acl.token.delete", lock="acl.token")
class DeleteToken(Operation[WriteResponse]):
    """Delete a token. It leaves a record, so that no restore and no other region brings the token back."""

    accessor_id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        if (token := snapshot.acl_token(self.accessor_id)) is None:
            raise BadRequest(f"ACL token {self.accessor_id} does not exist: see `orch acl token list`")
        records = commands_to_store(snapshot, (record_of(token),), now=context.now)
        return write(ACLTokenDelete(accessor_ids=(self.accessor_id,)), *records)


# --- one-time tokens -------------------------------------------------------------------------------------------------


@operation("acl.onetime.make", lock="acl.onetime")
class CreateOneTimeToken(RecordOperation[OneTimeToken]):
    """Create a secret that can be exchanged once for the token `accessor_id`."""

    accessor_id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[OneTimeToken]]:
        token = OneTimeToken(
            one_time_secret_id=context.ids(), accessor_id=self.accessor_id, expires_at=context.now + ONE_TIME
        )
        commands = (OneTimeTokenExpire(timestamp=context.now), OneTimeTokenUpsert(token=token))
        return Decision(commands, stored(token))


@operation("acl.onetime.exchange", lock="acl.onetime")
class ExchangeOneTimeToken(RecordOperation[ACLToken]):
    """Exchange a one-time secret for its token. The log keeps the response, so the owner's token lacks its secret."""

    secret: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[Stored[ACLToken]]:
        if not self.secret:
            raise UserError("set OneTimeSecretID in the body")
        found = next((one for one in snapshot.one_time_tokens() if one.one_time_secret_id == self.secret), None)
        accessor = "" if found is None else found.accessor_id
        token = OWNER if accessor == OWNER.accessor_id else snapshot.acl_token(accessor)
        if found is None or token is None or found.expires_at <= context.now:
            raise Forbidden("Permission denied")
        command = OneTimeTokenDelete(accessor_ids=(found.accessor_id,))
        return Decision((command,), lambda index: Stored(index, token))


# --- policies --------------------------------------------------------------------------------------------------------


@operation("acl.policy.upsert")
class UpsertPolicy(Operation[WriteResponse]):
    """Create or update a policy."""

    policy: ACLPolicy

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        policy = self.policy
        reject("policy", _policy_problems(policy))
        if policy.job_acl:  # clients send unset fields as empty strings, which must not change the hash
            policy = replace(policy, job_acl={name: value for name, value in sorted(policy.job_acl.items()) if value})
        return write(ACLPolicyUpsert(policies=(with_hash(policy),)))


def _policy_problems(policy: ACLPolicy) -> Iterator[str]:
    if not NAME.fullmatch(policy.name):
        yield f'the name "{policy.name}" must be 1 to 128 letters, digits and dashes'
    try:
        read_policy(policy.rules)
    except BadPolicy as error:
        yield f"the rules are wrong: {error}"
    if len(policy.description) > MAX_DESCRIPTION:
        yield f"the description is limited to {MAX_DESCRIPTION} characters"
    job = policy.job_acl or {}
    if job.get("JobID") and not job.get("Namespace"):
        yield "JobACL has a JobID, so it needs a Namespace"
    if job.get("Group") and not job.get("JobID"):
        yield "JobACL has a Group, so it needs a JobID"
    if job.get("Task") and not job.get("Group"):
        yield "JobACL has a Task, so it needs a Group"


@operation("acl.policy.delete")
class DeletePolicy(Operation[WriteResponse]):
    """Delete a policy; succeeds if it does not exist."""

    name: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write(ACLPolicyDelete(names=(self.name,)))
