"""Stored records with their secrets removed.

Responses, events and `?filter=` expressions all see records in this form. A filter on the stored record would reveal a
secret one character at a time, even though no response contains it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, cast

from msgspec.structs import replace

from orch.core.acl.acl import ACL
from orch.model.jobs.job import Job
from orch.model.nodes.node import Node
from orch.model.tenants.security import ACLToken, RootKey, StoredVariable
from orch.model.volumes.volume import CSIVolume

REDACTED: Final = "[REDACTED]"
"""Stands for a secret in a response. A client that sends it back keeps the stored secret."""
MOUNT_FLAGS: Final = "mountflags"


def redacted[T](record: T, acl: ACL) -> T:
    """The record as a caller with these privileges may see it, given that the caller may list it."""
    shown: Any = record
    match record:
        case Node():
            shown = replace(record, secret_id="")
        case ACLToken():
            shown = replace(record, secret_id="")
        case RootKey():
            shown = replace(record, wrapped_keys=())
        case StoredVariable():
            shown = replace(record, data=b"", lock=record.lock if acl.is_management else None)
        case CSIVolume():
            secrets = dict.fromkeys(record.secrets, REDACTED)
            shown = replace(record, secrets=secrets, mount_options=redacted_mount_options(record.mount_options))
        case Job() if not acl.allows(record.namespace, "read-job"):
            shown = record.changed(task_groups=(), payload=None)
    return cast(T, shown)


def is_mount_flags(key: str) -> bool:
    """Whether a key of a volume's mount options holds the flags, in any spelling that clients send."""
    return key.lower().replace("_", "") == MOUNT_FLAGS


def redacted_mount_options(options: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Mount options of a CSI volume without their flags, which often hold passwords."""
    if not options:
        return None
    return {key: [REDACTED] if value and is_mount_flags(key) else value for key, value in options.items()}
