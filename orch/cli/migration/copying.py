"""Writes objects to the orch cluster. An object that is already there is left alone unless `overwrite` is set."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from orch.cli.failure import has_responded
from orch.cli.lookup import path
from orch.cli.migration.assessment import portable
from orch.client.sync_client import Client
from orch.model.errors import Conflict, NoLeader, NotFound, OrchError
from orch.model.values import Json

CREATED: Final = "created"
UPDATED: Final = "updated"
STARTED: Final = "started"
UNCHANGED: Final = "unchanged"
DIFFERS: Final = "differs"
FAILED: Final = "failed"
OUTCOMES: Final = (CREATED, UPDATED, STARTED, UNCHANGED, DIFFERS, FAILED)


class Outcome(NamedTuple):
    """What happened to one object: one of `OUTCOMES`, with the reason for `FAILED`."""

    kind: str
    name: str
    result: str
    reason: str = ""


class _Kind(NamedTuple):
    """A kind of object: the path that reads it, the fields that are copied, and the path that writes it."""

    read: Callable[[Json], str]
    fields: tuple[str, ...]
    write: str = ""


_KINDS: Final = {
    "node pool": _Kind(
        lambda one: path("node", "pool", one["Name"]),
        ("Name", "Description", "Meta", "SchedulerConfiguration", "NodeIdentityTTL"),
    ),
    "quota": _Kind(lambda one: path("quota", one["Name"]), ("Name", "Description", "Limits")),
    "namespace": _Kind(
        lambda one: path("namespace", one["Name"]),
        ("Name", "Description", "Quota", "Meta", "Capabilities", "NodePoolConfiguration", "VaultConfiguration",
         "ConsulConfiguration", "FairShareWeight", "Policy"),
    ),
    "ACL policy": _Kind(lambda one: path("acl", "policy", one["Name"]), ("Name", "Description", "Rules", "JobACL")),
    "ACL role": _Kind(
        lambda one: path("acl", "role", "name", one["Name"]), ("Name", "Description", "Policies"), "/v1/acl/role"
    ),
    "variable": _Kind(lambda one: path("var", *one["Path"].split("/")), ("Namespace", "Path", "Items")),
}  # fmt: skip


def name_of(one: Json) -> str:
    """An object's name for the report, with its namespace if it has one."""
    return f"{one['Namespace']}/{one.get('Path') or one['ID']}" if one.get("Namespace") else str(one["Name"])


def is_active(job: Json) -> bool:
    """Whether a job is at work in the source. Starting a finished batch job would repeat its work."""
    return not job.get("Stop") and not (job.get("Status") == "dead" and job.get("Type") in ("batch", "sysbatch"))


def _content(value: Any) -> Any:
    """An object without hashes and empty structures, which clusters write in different ways."""
    if isinstance(value, list):
        return [_content(one) for one in value]
    if not isinstance(value, dict):
        return value
    plain = ("Items", "Meta")
    found = {key: one if key in plain else _content(one) for key, one in value.items() if key != "Hash"}
    return {key: one for key, one in found.items() if one}


@dataclass(frozen=True)
class Target:
    """The orch cluster. With `start`, jobs that are active in the source are started."""

    client: Client
    start: bool
    overwrite: bool

    def copy(self, kind: str, one: Json) -> Outcome:
        """Copy one object. Raises: OrchError if the cluster is unreachable, since no other object would fare better."""
        try:
            return Outcome(kind, name_of(one), self._job(one) if kind == "job" else self._object(kind, one))
        except OrchError as error:
            if not has_responded(error) or isinstance(error, NoLeader):
                raise
            reason = " ".join(str(error).split())
            if isinstance(error, Conflict) and kind == "variable":  # that response holds the variable's items
                reason = "the variable is locked, or was changed meanwhile"
            elif "ACL support disabled" in reason:
                reason = "ACLs are disabled in orch; enable them with `orch up -acl`"
            return Outcome(kind, name_of(one), FAILED, reason)

    def _get(self, where: str, namespace: str | None) -> Json | None:
        try:
            return dict(self.client.get(where, namespace=namespace).data)
        except NotFound:
            return None

    def _object(self, kind: str, one: Json) -> str:
        how, namespace = _KINDS[kind], one.get("Namespace")
        wanted = {name: one[name] for name in how.fields if name in one}
        if kind == "variable" and not wanted.get("Items"):
            return UNCHANGED  # only a lock, which its holder acquires again
        known = self._get(how.read(one), namespace)
        where, params = how.write or how.read(one), {}
        if known is not None:
            if _content({name: known.get(name) for name in wanted}) == _content(wanted):
                return UNCHANGED
            is_built_in = kind == "namespace" and one["Name"] == "default"
            if not self.overwrite and not (is_built_in and known["CreateIndex"] == known["ModifyIndex"]):
                return DIFFERS
            if kind == "ACL role":
                wanted["ID"], where = known["ID"], path("acl", "role", known["ID"])
        if kind == "variable":
            params = {"cas": known["ModifyIndex"] if known else 0}
        self.client.put(where, wanted, namespace=namespace, **params)
        return CREATED if known is None else UPDATED

    def _job(self, source: Json) -> str:
        """A job that runs in the target is never stopped."""
        where, namespace = path("job", source["ID"]), source["Namespace"]
        known = self._get(where, namespace)
        is_stopped = known is None or known["Stop"]
        job = {**portable(source), "Stop": is_stopped}
        starts = is_stopped and self.start and is_active(source)
        result = STARTED if starts else CREATED
        if known is not None:
            plan = self.client.put(f"{where}/plan", {"Job": job, "Diff": True}, namespace=namespace).data
            is_same = plan["Diff"]["Type"] == "None"
            if not is_same and not self.overwrite:
                return DIFFERS
            if is_same and not starts:
                return UNCHANGED
            result = STARTED if starts else UPDATED
        request = {
            "Job": {**job, "Stop": is_stopped and not starts},
            "Submission": source.get("Submission"),
            "EnforceIndex": True,
            "JobModifyIndex": known["JobModifyIndex"] if known else 0,
        }
        self.client.put("/v1/jobs", request, namespace=namespace)
        return result
