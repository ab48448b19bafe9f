"""Writes objects to the orch cluster. An object that is already there is left alone unless `overwrite` is set."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from orch.cli.failure import has_responded
from orch.cli.migration.assessment import portable
from orch.model import responses
from orch.model.error_codes import ErrorCode
from orch.model.errors import Conflict, NoLeader, NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Request
from orch.sdk.client.sync_client import Client

if TYPE_CHECKING:
    from orch.cli.migration.source import SourceJob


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
    """A kind of object: the requests that read and write it by name, and the fields that are copied."""

    read: Callable[..., Request[Mapping[str, object]]]
    write: Callable[..., Request[object]]
    fields: tuple[str, ...]


_KINDS: Final = {
    "node pool": _Kind(
        api.get_node_pool, api.put_node_pool,
        ("Name", "Description", "Meta", "SchedulerConfiguration", "NodeIdentityTTL"),
    ),
    "quota": _Kind(api.get_quota, api.put_quota_by_name, ("Name", "Description", "Limits")),
    "namespace": _Kind(
        api.get_namespace, api.put_namespace_by_name,
        ("Name", "Description", "Quota", "Meta", "Capabilities", "NodePoolConfiguration", "VaultConfiguration",
         "ConsulConfiguration", "FairShareWeight", "Policy"),
    ),
    "ACL policy": _Kind(api.get_acl_policy, api.put_acl_policy, ("Name", "Description", "Rules", "JobACL")),
    "ACL role": _Kind(api.get_acl_role_name, api.put_acl_role_by_id, ("Name", "Description", "Policies")),
    "variable": _Kind(api.get_var, api.put_var, ("Namespace", "Path", "Items")),
}  # fmt: skip


def name_of(one: Mapping[str, object]) -> str:
    """An object's name for the report, with its namespace if it has one."""
    return f"{one['Namespace']}/{one.get('Path') or one['ID']}" if one.get("Namespace") else str(one["Name"])


def is_active(job: responses.Job) -> bool:
    """Whether a job is at work in the source. Starting a finished batch job would repeat its work."""
    return not job.get("Stop") and not (job.get("Status") == "dead" and job.get("Type") in ("batch", "sysbatch"))


def _content(value: object) -> object:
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

    def copy(self, kind: str, one: Mapping[str, object]) -> Outcome:
        """Copy one object. Raises: OrchError if the cluster is unreachable, since no other object would fare better."""
        return self._attempt(kind, one, lambda: self._object(kind, one))

    def copy_job(self, job: SourceJob) -> Outcome:
        """As `copy`, for a job."""
        return self._attempt("job", job, lambda: self._job(job))

    def _attempt(self, kind: str, one: Mapping[str, object], copy: Callable[[], str]) -> Outcome:
        try:
            return Outcome(kind, name_of(one), copy())
        except OrchError as error:
            if not has_responded(error) or isinstance(error, NoLeader):
                raise
            reason = " ".join(str(error).split())
            if isinstance(error, Conflict) and kind == "variable":  # that response holds the variable's items
                reason = "the variable is locked, or was changed meanwhile"
            elif error.error_code is ErrorCode.ACL_DISABLED:
                reason = "ACLs are disabled in orch; enable them with `orch up -acl`"
            return Outcome(kind, name_of(one), FAILED, reason)

    def _get[T](self, request: Request[T]) -> T | None:
        try:
            return request.send(self.client)
        except NotFound:
            return None

    def _object(self, kind: str, one: Mapping[str, object]) -> str:
        how, namespace = _KINDS[kind], one.get("Namespace")
        wanted = {name: one[name] for name in how.fields if name in one}
        if kind == "variable" and not wanted.get("Items"):
            return UNCHANGED  # only a lock, which its holder acquires again
        key = one.get("Path") or one["Name"]
        known = self._get(how.read(key, namespace=namespace))
        if known is not None:
            if _content({name: known.get(name) for name in wanted}) == _content(wanted):
                return UNCHANGED
            is_built_in = kind == "namespace" and one["Name"] == "default"
            if not self.overwrite and not (is_built_in and known["CreateIndex"] == known["ModifyIndex"]):
                return DIFFERS
            if kind == "ACL role":
                key = wanted["ID"] = known["ID"]
        if kind == "ACL role" and known is None:
            api.put_acl_role(wanted).send(self.client)
        else:
            check = {"cas": known["ModifyIndex"] if known else 0} if kind == "variable" else {}
            how.write(key, wanted, namespace=namespace, **check).send(self.client)
        return CREATED if known is None else UPDATED

    def _job(self, source: SourceJob) -> str:
        """A job that runs in the target is never stopped."""
        id, namespace = source["ID"], source["Namespace"]
        known = self._get(api.get_job(id, namespace=namespace))
        is_stopped = known is None or known["Stop"]
        job = {**portable(source), "Stop": is_stopped}
        starts = is_stopped and self.start and is_active(source)
        result = STARTED if starts else CREATED
        if known is not None:
            plan = api.put_job_plan(id, {"Job": job, "Diff": True}, namespace=namespace).send(self.client)
            is_same = plan["Diff"] is not None and plan["Diff"]["Type"] == "None"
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
        api.put_jobs(request, namespace=namespace).send(self.client)
        return result
