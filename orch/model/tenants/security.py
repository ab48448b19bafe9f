"""Namespaces, variables, root keys and ACL records."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from orch.model.record import Record
from orch.model.values import Json

OWNER_ACCESSOR: Final = "owner"
"""The accessor ID of the token that servers derive from Ray's token."""


class NamespaceCapabilities(Record):
    """The drivers and network modes that a namespace's jobs may use.

    None and () mean the same, but stay distinct because API clients expect to read back what they sent.
    """

    enabled_task_drivers: tuple[str, ...] | None = None
    disabled_task_drivers: tuple[str, ...] | None = None
    enabled_network_modes: tuple[str, ...] | None = None
    disabled_network_modes: tuple[str, ...] | None = None


class NamespacePools(Record):
    """A namespace's default node pool, and the node pools that its jobs may or may not use.

    The lists have glob patterns. An `allowed` of None allows every pool, and an empty one only the default.
    """

    default: str = ""
    allowed: tuple[str, ...] | None = None
    denied: tuple[str, ...] = ()


class IdleGPURule(Record):
    """What happens to a task whose GPUs all stay below `below` percent for `after` ns: `fail` or `warn`."""

    below: int = 0
    after: int = 0
    action: str = ""


class RunAsRule(Record):
    """The IDs of the tasks that a token submits, if the token's name fits the pattern `token`."""

    token: str = ""
    uid: int = msgspec.field(default=0, name="UID")
    gid: int = msgspec.field(default=0, name="GID")
    groups: tuple[int, ...] = ()


class NamespacePolicy(Record):
    """Defaults and limits for a namespace's jobs. Durations are in ns, and 0 or () sets no rule.

    There are two exceptions: with a `max_min_run_duration` of 0, no job is protected from preemption, and a
    `reservation_timeout` of 0 means the scheduler's default.
    """

    max_priority: int = 0
    default_run_duration: int = 0
    max_run_duration: int = 0
    max_min_run_duration: int = 0
    reservation_timeout: int = 0
    images: tuple[str, ...] = ()
    required_meta: tuple[str, ...] = ()
    idle_gpu: IdleGPURule | None = msgspec.field(default=None, name="IdleGPU")
    max_stored_bytes: int = 0
    default_network: str = ""
    run_as: tuple[RunAsRule, ...] = ()


NO_POLICY: Final = NamespacePolicy()


class Namespace(Record):
    """A namespace. Within a priority, the queue divides its past usage by `fair_share_weight`."""

    name: str = ""
    description: str = ""
    quota: str = ""
    capabilities: NamespaceCapabilities | None = None
    node_pool_configuration: NamespacePools | None = None
    vault_configuration: Json | None = None
    consul_configuration: Json | None = None
    meta: Mapping[str, str] = {}
    hash: str = ""
    create_index: int = 0
    modify_index: int = 0
    fair_share_weight: float = 1.0
    policy: NamespacePolicy = NO_POLICY
    required_extra_claims: Mapping[str, str] | None = None
    """Claims of every workload identity in the namespace; the values may have references such as `${job.id}`."""
    optional_extra_claims: Mapping[str, str] | None = None
    """Claims that an identity may ask for in its `extra_claims`."""


def policy_of(namespace: Namespace | None) -> NamespacePolicy:
    """The policy of a namespace that may not exist."""
    return NO_POLICY if namespace is None else namespace.policy


class ACLPolicy(Record):
    """A named set of rules; `rules` is the HCL or JSON text as given."""

    name: str = ""
    description: str = ""
    rules: str = ""
    rules_json: Json | None = msgspec.field(default=None, name="RulesJSON")
    job_acl: Mapping[str, str] | None = msgspec.field(default=None, name="JobACL")
    hash: str = ""
    create_index: int = 0
    modify_index: int = 0
    deleted_namespaces: tuple[str, ...] = ()
    """The namespaces that the policy names and that were deleted after it was written. It grants nothing in them."""


class ACLToken(Record):
    """An ACL token: `accessor_id` is its public ID and `secret_id` its credential. The type is client or management."""

    accessor_id: str = ""
    secret_id: str = ""
    name: str = ""
    type: str = ""
    policies: tuple[str, ...] = ()
    roles: tuple[Mapping[str, str], ...] = ()
    is_global: bool = msgspec.field(default=False, name="Global")
    hash: str = ""
    create_time: int = 0
    expiration_time: int = 0
    expiration_ttl: int = 0
    create_index: int = 0
    modify_index: int = 0


class VariableLock(Record):
    """A lock held on a variable; times in ns."""

    id: str = ""
    ttl: int = 0
    lock_delay: int = 0


class StoredVariable(Record):
    """A stored variable: `data` holds its items, encrypted with the root key `key_id`."""

    namespace: str = ""
    path: str = ""
    data: bytes = b""
    key_id: str = ""
    lock: VariableLock | None = None
    create_index: int = 0
    modify_index: int = 0
    create_time: int = 0
    modify_time: int = 0


class ACLRole(Record):
    """A named set of policies that tokens can hold."""

    id: str = ""
    name: str = ""
    description: str = ""
    policies: tuple[Mapping[str, str], ...] = ()
    hash: str = ""
    create_index: int = 0
    modify_index: int = 0


class ACLAuthMethod(Record):
    """An auth method: login with an external identity. Type: OIDC or JWT; `max_token_ttl` in ns."""

    name: str = ""
    type: str = ""
    token_locality: str = ""
    token_name_format: str = ""
    max_token_ttl: int = 0
    default: bool = False
    config: Json | None = None
    hash: str = ""
    create_time: int = 0
    modify_time: int = 0
    create_index: int = 0
    modify_index: int = 0


class ACLBindingRule(Record):
    """The policy or role that a login through `auth_method` grants. Bind type: policy, role or management."""

    id: str = ""
    description: str = ""
    auth_method: str = ""
    selector: str = ""
    bind_type: str = ""
    bind_name: str = ""
    hash: str = ""
    create_time: int = 0
    modify_time: int = 0
    create_index: int = 0
    modify_index: int = 0


class OneTimeToken(Record, gc=False):
    """A secret that can be exchanged once for the token `accessor_id`."""

    one_time_secret_id: str = ""
    accessor_id: str = ""
    expires_at: int = 0
    create_index: int = 0
    modify_index: int = 0


class RootKey(Record):
    """A wrapped key that encrypts variables and signs workload identities.

    The state is active, inactive, prepublished or deprecated.
    """

    key_id: str = ""
    algorithm: str = ""
    state: str = ""
    publish_time: int = 0
    wrapped_keys: tuple[Json, ...] = ()
    create_time: int = 0
    create_index: int = 0
    modify_index: int = 0


class ACLBootstrap(Record, gc=False):
    """Records the ACL bootstrap. `create_index` is the index that an operator must give to reset the bootstrap."""

    create_index: int = 0
