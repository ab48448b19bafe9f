"""Finds objects by ID prefix or name."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from typing import Any, NamedTuple

from orch.cli.advice import for_missing_job
from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.shapes import shaped
from orch.cli.tables import alloc_list, deployment_list, job_list, node_list
from orch.model.errors import NotFound, OrchError
from orch.model.path_segments import segment
from orch.model.values import Json

ID_LENGTH = 36
HEX = frozenset("0123456789abcdefABCDEF-")


def path(*parts: str) -> str:
    """An API path with each part escaped; a job ID may contain slashes."""
    return "/v1/" + "/".join(segment(part) for part in parts)


class Located(NamedTuple):
    """A job. `region` is set if an overflow job is in another region than the one that was asked.

    `absence` says why no region has the job yet, and is empty if the job can be read.
    """

    id: str
    namespace: str
    region: str = ""
    absence: str = ""


def find_job(
    call: Call, prefix: str, *, kind: str = "", block: str = "", fits: Callable[[Json], bool] | None = None
) -> tuple[str, str]:
    """The ID and namespace of the job with this ID, or of the only job with this prefix.

    Later requests of the command go to the region of an overflow job. `fits` restricts the candidates; `kind` and
    `block` describe the restriction in errors. Raises: Failure.
    """
    found = locate_job(call, prefix, kind=kind, block=block, fits=fits)
    if found.absence:
        raise Failure(f'Job "{found.id}" is not in this region. {found.absence}')
    call.client.region = found.region or call.client.region
    return found.id, found.namespace


def locate_job(
    call: Call, prefix: str, *, kind: str = "", block: str = "", fits: Callable[[Json], bool] | None = None
) -> Located:
    """As `find_job`, but also finds a job that has not reached a region, and does not change the command's region."""
    with call.trying(f'Error: cannot look up job "{prefix}"'):
        listed = call.client.get("/v1/jobs", prefix=prefix).data
    found = shaped("JobListStub", listed)
    is_exact = any(job["ID"] == prefix for job in found)
    if not kind and not is_exact and (past := collected_job(call, prefix, takes_prefix=not found)):
        return past
    if not found and prefix and (pending := _in_other_regions(call, prefix)) is not None:
        return pending
    jobs = [job for job in found if fits is None or fits(job)]
    noun = f"{kind} job(s)" if kind else "job(s)"
    if not jobs and found and call.program != "nomad":
        raise Failure(f'Job "{found[0]["ID"]}" has no `{block}` block')
    if not jobs:
        raise Failure(f'No {noun} with prefix or ID "{prefix}" found{"" if found else for_missing_job(call, prefix)}')
    has_all = call.namespace == "*"
    exact = [job for job in jobs if job["ID"] == prefix]
    if len(exact) == 1 or len(jobs) == 1:
        job = (exact or jobs)[0]
        region = listed[found.index(job)].get("OverflowRegion")
        return Located(job["ID"], job["Namespace"], region or "", job["StatusDescription"] if region == "" else "")
    raise Failure(
        f'Several jobs start with "{prefix}"; type more of the ID\n\n{job_list(jobs, with_namespace=has_all)}'
    )


def collected_job(call: Call, prefix: str, *, takes_prefix: bool) -> Located | None:
    """A garbage-collected job that history has. Later requests of the command read its final record."""
    try:
        found = call.client.get("/v1/history/jobs", prefix=prefix).data if prefix and call.program != "nomad" else []
    except OrchError:
        return None
    fitting = [one for one in found if one["ID"] == prefix] or (found if takes_prefix else [])
    if len(fitting) > 1:
        newest = ", ".join(one["ID"] for one in fitting[:10])
        raise Failure(
            f"{len(fitting)} garbage-collected jobs have this prefix; type more of the ID. The newest: {newest}"
        )
    if not fitting:
        return None
    call.client.history = True
    return Located(fitting[0]["ID"], fitting[0]["Namespace"])


def _in_other_regions(call: Call, job_id: str) -> Located | None:
    """A multi-region job that this region coordinates, or whose rollout has not reached this region."""
    try:
        rows = call.client.get(path("multiregion", "job", job_id)).data["Regions"]
    except OrchError:
        return None
    if all(row["JobVersion"] is None and row["Status"] == "stopped" for row in rows):  # it was purged
        return None
    states = ", ".join(f"{row['Region']} ({row['Status']})" for row in rows)
    return Located(job_id, call.namespace or "default", absence=f"Use -region with one of its regions: {states}")


def even(id: str) -> str:
    """An ID prefix truncated to whole bytes, as the list endpoints require."""
    if len(id) == 1:
        raise Failure("Type two or more characters of the ID.")
    digits = id.replace("-", "")[: ID_LENGTH - 4]
    digits = digits[: len(digits) // 2 * 2]
    cuts = (0, 8, 12, 16, 20, 32)
    return "-".join(digits[first:last] for first, last in pairwise(cuts) if digits[first:last])


def check_id(call: Call, text: str, noun: str, where: str) -> None:
    """Reject text that cannot be an ID prefix, naming the command `where` IDs are listed. Raises: Failure."""
    if not HEX.issuperset(text):
        raise Failure(f'"{text}" is not a valid {noun} ID prefix; see `{call.program} {where}`')


def is_name(text: str) -> bool:
    """Whether this is the name of an allocation, `job.group[index]`."""
    return text.endswith("]") and "[" in text


def find_alloc(call: Call, prefix: str) -> Json:
    """The allocation with this ID prefix, or the newest allocation named `job.group[index]`."""
    call.client.history = call.program != "nomad"
    if is_name(prefix):
        return _by_name(call, prefix)
    begin = even(prefix)
    if not HEX.issuperset(prefix):
        advice = f"`{call.program} job allocs {prefix}` lists a job's allocations"
        if call.name.endswith("logs") and call.program != "nomad":
            advice = f"`{call.program} job logs {prefix}` prints the logs of a whole job"
        raise Failure(f'"{prefix}" is not an allocation: use an ID prefix or job.group[0]. {advice}')
    with call.trying("Error: cannot get the allocation"):
        found = call.read("AllocationListStub", "/v1/allocations", prefix=begin, namespace=call.namespace or "*")
    if not found:
        raise Failure(f'No allocation starts with "{begin}"')
    if len(found) > 1:
        listed = alloc_list(found, full_ids=bool(call.parsed.flags.get("verbose")))
        raise Failure(f"Several allocations have this prefix; type more of the ID\n\n{listed}")
    with call.trying("Error: cannot get the allocation"):
        alloc: Json = call.read("Allocation", path("allocation", found[0]["ID"]), namespace=found[0]["Namespace"])
    return alloc


def _by_name(call: Call, name: str) -> Json:
    job = name[: name.rindex("[")].rpartition(".")[0]
    with call.trying("Error: cannot get the allocation"):
        found = call.read("AllocationListStub", path("job", job, "allocations"))
        named = [one for one in found if one["Name"] == name]
        if not named:
            raise Failure(f"Job {job!r} has no allocation {name!r}")
        newest = max(named, key=lambda one: (one["ClientStatus"] == "running", one["CreateIndex"]))
        alloc: Json = call.read("Allocation", path("allocation", newest["ID"]))
    return alloc


def find_node(call: Call, prefix: str, what: str = "Error: cannot get the node", noun: str = "prefix or id") -> str:
    """The ID of the only node with this ID prefix or name. `what` prefixes API errors."""
    begin = even(prefix)
    takes_names = call.program != "nomad"
    with call.trying(what):
        is_id = HEX.issuperset(prefix) or not takes_names
        nodes = call.read("NodeListStub", "/v1/nodes", prefix=begin) if is_id else []
        if not nodes and takes_names:
            nodes = [node for node in call.read("NodeListStub", "/v1/nodes") if node["Name"] == prefix]
    if not nodes and takes_names:
        raise Failure(f'No node has the ID or name "{prefix}": see `{call.program} node status`')
    if not nodes:
        raise Failure(f'No node has the {noun} "{begin}"')
    if len(nodes) > 1:
        raise Failure(f"Several nodes have this prefix; type more of the ID\n\n{node_list(nodes, verbose=True)}")
    return str(nodes[0]["ID"])


def find_deployment(call: Call, prefix: str) -> Json:
    """The deployment with this ID prefix."""
    check_id(call, prefix, "deployment", "deployment list")
    with call.trying("Error: cannot get the deployment"):
        if len(prefix) == ID_LENGTH:
            deployment: Json = call.read("Deployment", path("deployment", prefix))
            return deployment
        begin = even(prefix)
        found = call.read("Deployment", "/v1/deployments", prefix=begin)
    if not found:
        raise Failure(f'No deployment starts with "{begin}": see `{call.program} deployment list`')
    if len(found) > 1:
        raise Failure(f"Several deployments have this prefix; type more of the ID\n\n{deployment_list(found)}")
    only: Json = found[0]
    return only


def read_or_none(call: Call, kind: str, *parts: str, **params: Any) -> Any:
    """The object at an API path; None if it does not exist."""
    try:
        return call.read(kind, path(*parts), **params)
    except NotFound:
        return None
