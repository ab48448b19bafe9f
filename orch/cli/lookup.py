"""Finds objects by ID prefix or name."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from orch.cli.advice import for_missing_job
from orch.cli.command import Call
from orch.cli.display.outcome import list_jobs
from orch.cli.display.tables import alloc_list, deployment_list, job_list, name_list, node_list
from orch.cli.failure import Failure, NoSuchJob
from orch.model import responses
from orch.model.errors import NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Request

ID_LENGTH = 36
SHORT_ID = "Type two or more characters of the ID."
HEX = frozenset("0123456789abcdefABCDEF-")


def only[T](
    found: Sequence[T], missing: str, plural: str, listing: Callable[[], str], exact: Sequence[T] = (), key: str = "ID"
) -> T:
    """The only object that a prefix has found, or else the only `exact` match.

    Raises: Failure, with the text `missing` if there is no object, and with the `listing` if there are several.
    """
    if not found:
        raise Failure(missing)
    if len(found) > 1 and len(exact) != 1:
        raise Failure(f"Several {plural} have this prefix; type more of the {key}\n\n{listing()}")
    return (exact or found)[0]


def find_named[Named: "responses.Namespace | responses.NodePool | responses.QuotaSpec"](
    call: Call, found: Sequence[Named], noun: str
) -> Named:
    """The namespace, node pool or quota that the first argument names, of those that have this prefix."""
    missing = f'No {noun} starts with "{call.args[0]}": see `{call.program} {noun} list`'
    exact = [one for one in found if one["Name"] == call.args[0]]
    return only(found, missing, f"{noun}s", lambda: name_list(found), exact, "name")


class Located(NamedTuple):
    """A job. `region` is set if an overflow job is in another region than the one that was asked.

    `absence` says why no region has the job yet, and is empty if the job can be read.
    """

    id: str
    namespace: str
    region: str = ""
    absence: str = ""


def find_job(
    call: Call,
    prefix: str,
    *,
    kind: str = "",
    block: str = "",
    fits: Callable[[responses.JobListStub], bool] | None = None,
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
    call: Call,
    prefix: str,
    *,
    kind: str = "",
    block: str = "",
    fits: Callable[[responses.JobListStub], bool] | None = None,
) -> Located:
    """As `find_job`, but also finds a job that has not reached a region, and does not change the command's region."""
    with call.trying(f'Error: cannot look up job "{prefix}"'):
        found = list_jobs(call, prefix=prefix)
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
        raise NoSuchJob(f'No {noun} with prefix or ID "{prefix}" found{"" if found else for_missing_job(call, prefix)}')
    has_all = call.namespace == "*"
    exact = [job for job in jobs if job["ID"] == prefix]
    if len(exact) == 1 or len(jobs) == 1:
        job = (exact or jobs)[0]
        region = job.get("OverflowRegion")
        return Located(job["ID"], job["Namespace"], region or "", job["StatusDescription"] if region == "" else "")
    raise Failure(
        f'Several jobs start with "{prefix}"; type more of the ID\n\n{job_list(jobs, with_namespace=has_all)}'
    )


def collected_job(call: Call, prefix: str, *, takes_prefix: bool) -> Located | None:
    """A garbage-collected job that history has. Later requests of the command read its final record."""
    try:
        found = call.send(api.get_history_jobs(prefix=prefix)) if prefix and call.program != "nomad" else []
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
        rows = call.send(api.get_multiregion_job(job_id))["Regions"]
    except OrchError:
        return None
    if all(row["JobVersion"] is None and row["Status"] == "stopped" for row in rows):  # it was purged
        return None
    states = ", ".join(f"{row['Region']} ({row['Status']})" for row in rows)
    return Located(job_id, call.namespace or "default", absence=f"Use -region with one of its regions: {states}")


def even(id: str) -> str:
    """An ID prefix truncated to whole bytes, as the list routes require."""
    if len(id) == 1:
        raise Failure(SHORT_ID)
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


def find_alloc(call: Call, prefix: str) -> responses.Allocation:
    """The allocation with this ID prefix, or the newest allocation named `job.group[index]`."""
    call.client.history = call.program != "nomad"
    if is_name(prefix):
        return _by_name(call, prefix)
    begin = even(prefix)
    if not HEX.issuperset(prefix):
        advice = f"`{call.command_for('job allocs', prefix)}` lists a job's allocations"
        if call.name.endswith("logs") and call.program != "nomad":
            advice = f"`{call.command_for('job logs', prefix)}` prints the logs of a whole job"
        raise Failure(f'"{prefix}" is not an allocation: use an ID prefix or job.group[0]. {advice}')
    with call.trying("Error: cannot get the allocation"):
        found = call.read(api.get_allocations(prefix=begin, namespace=call.namespace or "*"))
        listing = partial(alloc_list, found, full_ids=bool(call.parsed.flags.get("verbose")))
        stub = only(found, f'No allocation starts with "{begin}"', "allocations", listing)
        return call.read(api.get_allocation(stub["ID"], namespace=stub["Namespace"]))


def _by_name(call: Call, name: str) -> responses.Allocation:
    job = name[: name.rindex("[")].rpartition(".")[0]
    with call.trying("Error: cannot get the allocation"):
        found = call.read(api.get_job_allocations(job))
        named = [one for one in found if one["Name"] == name]
        if not named:
            raise Failure(f"Job {job!r} has no allocation {name!r}")
        newest = max(named, key=lambda one: (one["ClientStatus"] == "running", one["CreateIndex"]))
        return call.read(api.get_allocation(newest["ID"]))


def find_node(call: Call, prefix: str, what: str = "Error: cannot get the node", noun: str = "prefix or id") -> str:
    """The ID of the only node with this ID prefix or name. `what` prefixes API errors."""
    takes_names = call.program != "nomad"
    is_one_letter = takes_names and len(prefix) == 1  # too short for an ID prefix, but not for a name
    begin = prefix if is_one_letter else even(prefix)
    with call.trying(what):
        is_id = not takes_names or (HEX.issuperset(prefix) and not is_one_letter)
        nodes = call.read(api.get_nodes(prefix=begin)) if is_id else []
        if not nodes and takes_names:
            nodes = [node for node in call.read(api.get_nodes()) if node["Name"] == prefix]
    if is_one_letter and not nodes:
        raise Failure(SHORT_ID)
    missing = f'the ID or name "{prefix}": see `{call.program} node status`' if takes_names else f'the {noun} "{begin}"'
    return only(nodes, f"No node has {missing}", "nodes", lambda: node_list(nodes, verbose=True))["ID"]


def find_deployment(call: Call, prefix: str) -> responses.Deployment:
    """The deployment with this ID prefix."""
    check_id(call, prefix, "deployment", "deployment list")
    with call.trying("Error: cannot get the deployment"):
        if len(prefix) == ID_LENGTH:
            return call.read(api.get_deployment(prefix))
        begin = even(prefix)
        found = call.read(api.get_deployments(prefix=begin))
    missing = f'No deployment starts with "{begin}": see `{call.program} deployment list`'
    return only(found, missing, "deployments", lambda: deployment_list(found))


def read_or_none[T](call: Call, request: Request[T]) -> T | None:
    """As `Call.read`; None if the object does not exist."""
    try:
        return call.read(request)
    except NotFound:
        return None
