"""Variables: small maps of strings. They arrive here encrypted, so no command contains their items."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec.structs import replace

from orch.model.codec import unpack
from orch.model.command import VarApplyState
from orch.model.command_access import RootKeyDelete
from orch.model.errors import BadRequest, NotFound, UserError
from orch.model.security import StoredVariable
from orch.requests.base import Context, Decision, operation
from orch.state.snapshot import Snapshot

PATH: Final = re.compile(r"[a-zA-Z0-9-_~/]{1,128}")
MAX_BYTES: Final = 64 << 10
OWN: Final = ("jobs", "job-templates", "sentinel")
"""The paths that are allowed below `nomad/`. The rest of that prefix is reserved."""


def check(path: str, items: Mapping[str, str]) -> None:
    """Raises: BadRequest for an invalid or reserved path, or for items that are too large."""
    if not PATH.fullmatch(path):
        raise BadRequest(f'invalid path "{path}"')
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
    if sum(len(name.encode()) + len(value.encode()) for name, value in items.items()) > MAX_BYTES:
        raise BadRequest("the keys and values of a variable must not exceed 64 KiB together")


@operation("variable.apply")
def apply(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Set, delete, lock or unlock a variable. Arguments: `Op` as in `VarApplyState`, `Var`: the packed record."""
    variable = unpack(arguments["Var"], StoredVariable)
    stamped = replace(variable, create_time=context.now, modify_time=context.now)
    return Decision((VarApplyState(op=arguments["Op"], var=stamped),))


@operation("keyring.delete")
def delete_key(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete a root key. Arguments: `KeyID`."""
    key = snapshot.root_key(arguments["KeyID"])
    if key is None:
        raise NotFound("root key not found")
    if key.state == "active":
        raise UserError("active root key cannot be deleted - call rotate first")
    if any(variable.key_id == key.key_id for variable in snapshot.variables()):
        raise UserError("root key in use, cannot delete: rotate with -full to re-encrypt all variables")
    return Decision((RootKeyDelete(key_id=key.key_id),))
