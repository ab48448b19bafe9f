"""`quota ...` and `usage`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.quota_usage import read_usages, show_limits
from orch.cli.display.render import as_json, pairs, size, table
from orch.cli.display.tables import name_list
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_block
from orch.cli.files.starter import write_example
from orch.cli.lookup import find_named
from orch.model import responses
from orch.model.errors import NotFound
from orch.sdk.client import api

if TYPE_CHECKING:

    class _Account(responses.NamespaceUsage):
        """A namespace's usage, with its run data and the nodes' caches."""

        StoredBytes: int
        CachedBytes: int
        UnfinishedBytes: int


EXAMPLE: Final = """name        = "team"
description = "Combined limit for one team's jobs"

limit {
  # Without a region, the limit is for the region where you apply this file.
  # To limit several regions, write one limit block for each.
  # region = "eu"

  # With true, jobs may exceed the limits on idle capacity, and can then be preempted.
  borrow = false

  region_limit {
    # MHz and MiB. 0 is unlimited, and -1 allows none. You can also limit cores and memory_max.
    cpu    = 4000
    memory = 8192

    # device "gpu" {
    #   count = 8
    # }
  }
}
"""
JSON_EXAMPLE: Final = {
    "Name": "team",
    "Description": "Combined limit for one team's jobs",
    "Limits": [{"RegionLimit": {"CPU": 4000, "MemoryMB": 8192}}],
}


@command(
    "[options] [<path>]",
    switch("json", "Write the file as JSON instead of HCL."),
    takes=(0, 1),
    is_remote=False,
)
def init(call: Call) -> None:
    """Write a starter quota file."""
    form, text = ("json", as_json(JSON_EXAMPLE) + "\n") if call.on("json") else ("hcl", EXAMPLE)
    write_example(call, call.args[0] if call.args else f"spec.{form}", text, "quota specification")


@command("[options] <input>", switch("json", "Read the file as JSON."), takes=(1, 1))
def apply(call: Call) -> None:
    """Write the quota that a file defines.

    The file is HCL or JSON; - reads standard input. What the file does not name stays, at any depth. To remove a
    limit, give it an empty value, such as 0 or an empty block. Lowering a limit stops no allocation. To put the quota
    into effect, attach it with `orch namespace apply -quota`.
    """
    request = quota_request(call, call.args[0], is_json=call.on("json"))
    with call.trying("Error: cannot apply the quota"):
        call.send(api.put_quota(request))
    call.say(f'Applied quota "{request["Name"]}"')


def quota_request(call: Call, where: str, *, is_json: bool = False) -> dict[str, object]:
    """The API's form of the stored quota with the changes of a file. Raises: Failure."""
    from orch.core.operations.quota_spec import amend_quota, quota_name, read_quota
    from orch.model.encoding.codec import to_json
    from orch.model.tenants.quota import QuotaSpec

    data = read_block(where, "quota", is_json=is_json)
    if "Spec" in data and "Usages" in data:  # from `quota inspect`
        data = data["Spec"]
    with call.trying(f"Error: cannot read {where}"):
        stored = QuotaSpec(name=quota_name(data))
    with call.trying("Error: cannot read the quota"), suppress(NotFound):
        stored = read_quota(call.send(api.get_quota(stored.name)))
    with call.trying(f"Error: cannot read {where}"):
        quota = amend_quota(stored, data, partial(_authoritative_region, call))
    request: dict[str, Any] = to_json(quota)
    for limit, sent in zip(quota.limits, request.get("Limits", ()), strict=True):  # `to_json` omits zeros
        devices = [
            {"Name": device.name, "Count": device.count, "Cards": device.cards} for device in limit.region_limit.devices
        ]
        sent["RegionLimit"] = sent.get("RegionLimit", {}) | {"Devices": devices}
    return request


def _authoritative_region(call: Call) -> str:
    """The region that writes quotas, which is that of a limit without a region. Raises: Failure."""
    with call.trying("Error: cannot find the region of a limit that does not set `region`"):
        regions = call.send(api.get_regions())
        return regions[0] if len(regions) == 1 else call.send(api.get_operator_federation())["AuthoritativeRegion"]


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the quotas."""
    with call.trying("Error: cannot list the quotas"):
        found = call.send(api.get_quotas())
    if not call.prints_data(found):
        call.say(name_list(found) if found else "There are no quotas")


def _find(call: Call) -> responses.QuotaSpec:
    with call.trying("Error: cannot get the quota"):
        return find_named(call, call.send(api.get_quotas(prefix=call.args[0])), "quota")


@command("[options] <quota>", JSON, TEMPLATE, takes=(1, 1))
def status(call: Call) -> int:
    """Show a quota's limits and usage in each region."""
    quota = _find(call)
    if call.prints_data(quota):
        return 0
    usages, errors = read_usages(call, quota)
    facts = [("Name", quota["Name"]), ("Description", quota["Description"]), ("Limits", len(quota["Limits"] or ()))]
    if usages:
        facts.append(("Namespaces", ",".join(sorted({name for one in usages.values() for name in one["Namespaces"]}))))
    call.say(pairs(facts))
    show_limits(call, quota, usages, errors)
    return 1 if errors else 0


@command("[options] <quota>", JSON, TEMPLATE, takes=(1, 1))
def inspect(call: Call) -> None:
    """Print a quota and its usage as JSON.

    With -json or -t, the data is the specification alone.
    """
    quota = _find(call)
    if not call.prints_data(quota):
        usages, errors = read_usages(call, quota)
        call.say(as_json({"Spec": quota, "Usages": usages, "UsageLookupErrors": errors}))


@command("[options] <quota>", takes=(1, 1))
def delete(call: Call) -> None:
    """Delete a quota that no namespace uses."""
    with call.trying("Error: cannot delete the quota"):
        call.send(api.delete_quota(call.args[0]))
    call.say(f'Deleted quota "{call.args[0]}"')


@command(
    "[options]",
    option("since", "First UTC day: a date such as 2030-01-31, or a time ago such as 7d. Default: 30d.", value="when"),
    switch("daily", "Show one row for each day."),
    JSON,
    TEMPLATE,
)
def usage(call: Call) -> None:
    """Show CPU, GPU and memory hours by namespace, with the stored run data and the nodes' caches.

    Usage is what allocations reserved, whether or not their tasks were busy. Without -namespace, the report covers
    every namespace that the token may read.
    """
    namespace = call.text("namespace") if call.has("namespace") else "*"
    with call.trying("Error: cannot get the usage"):
        report = call.send(api.get_usage(since=call.text("since"), namespace=namespace))
        stored = call.send(api.get_usage_storage())
        cached = call.send(api.get_usage_storage(caches=True))
        unfinished = call.send(api.get_usage_storage(unfinished=True))
    accounts: list[_Account] = [
        {
            **one,
            "StoredBytes": stored.get(one["Namespace"], 0),
            "CachedBytes": cached.get(one["Namespace"], 0),
            "UnfinishedBytes": unfinished.get(one["Namespace"], 0),
        }
        for one in report["Namespaces"]
    ]
    if not accounts and namespace != "*":
        raise Failure(
            f'Error: cannot get the usage: namespace "{namespace}" does not exist, or the token may not read it'
        )
    if not call.prints_data({**report, "Namespaces": accounts}):
        call.say(f"Usage since {report['Since']} 00:00 UTC\n")
        call.say(table((_daily_rows if call.on("daily") else _total_rows)(accounts)))
        if uploading := [
            f"{one['Namespace']} {size(one['UnfinishedBytes'])}" for one in accounts if one["UnfinishedBytes"]
        ]:
            call.say(f"\nUnfinished uploads: {', '.join(uploading)}")


def _hours(used: responses.ResourceHours) -> tuple[str, ...]:
    return tuple(f"{used[field]:.2f}" for field in ("CPUHours", "GPUHours", "MemoryGiBHours"))


def _total_rows(accounts: list[_Account]) -> Iterator[tuple[str, ...]]:
    now = ("CPUs Now", "GPUs Now", "Weight", "Quota", "Run Data", "Caches")
    yield "Namespace", "CPU Hours", "GPU Hours", "Memory GiB Hours", *now
    for one in accounts:
        numbers = (one["Current"]["CPUs"], one["Current"]["GPUs"], one["FairShareWeight"])
        yield (
            one["Namespace"],
            *_hours(one),
            *(f"{number:g}" for number in numbers),
            one["Quota"],
            size(one["StoredBytes"]),
            size(one["CachedBytes"]),
        )


def _daily_rows(accounts: list[_Account]) -> Iterator[tuple[str, ...]]:
    yield "Date", "Namespace", "CPU Hours", "GPU Hours", "Memory GiB Hours"
    yield from sorted((day["Date"], one["Namespace"], *_hours(day)) for one in accounts for day in one["Days"])
