"""`namespace ...`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.quota_usage import show_quota
from orch.cli.display.render import as_json, go_duration, pairs, size, table
from orch.cli.display.tables import name_list
from orch.cli.failure import Failure
from orch.cli.files.namespace_file import namespace_request
from orch.cli.lookup import find_named
from orch.model import responses
from orch.model.errors import OrchError, short_list
from orch.model.jobs.mapped_user import MappedUser
from orch.sdk.client import api


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the cluster's namespaces."""
    with call.trying("Error: cannot list the namespaces"):
        found = call.read(api.get_namespaces())
    if not call.prints_data(found):
        call.say(name_list(found))


def _find(call: Call) -> responses.Namespace:
    with call.trying("Error: cannot list the namespaces"):
        return find_named(call, call.read(api.get_namespaces(prefix=call.args[0])), "namespace")


@command("[options] <namespace>", JSON, TEMPLATE, takes=(1, 1))
def status(call: Call) -> None:
    """Show a namespace's capabilities, node pools, policy and metadata."""
    one = _find(call)
    if call.prints_data(one):
        return
    may = one["Capabilities"]
    facts = [("Name", one["Name"]), ("Description", one["Description"]), ("Quota", one["Quota"])]
    if one.get("FairShareWeight"):
        facts.append(("Fair Share Weight", f"{one['FairShareWeight']:g}"))
    for title, names, default in (
        ("Enabled Drivers", may and may["EnabledTaskDrivers"], "*"),
        ("Disabled Drivers", may and may["DisabledTaskDrivers"], ""),
        ("Enabled Network Modes", may and may["EnabledNetworkModes"], "*"),
        ("Disabled Network Modes", may and may["DisabledNetworkModes"], ""),
    ):
        facts.append((title, ",".join(names or ()) or default))
    call.say(pairs(facts))
    if pools := one["NodePoolConfiguration"]:
        call.title("Node Pool Configuration")
        allowed = "*" if pools["Allowed"] is None else ",".join(pools["Allowed"])
        call.say(
            pairs(
                (
                    ("Default", pools["Default"] or "default"),
                    ("Allowed", allowed),
                    ("Denied", ",".join(pools["Denied"] or ())),
                )
            )
        )
    if one.get("Policy"):
        call.title("Policy")
        call.say(pairs(_policy_facts(one["Policy"])))
    if one["Meta"]:
        call.title("Metadata")
        call.say(pairs(sorted(one["Meta"].items())))
    if one["Quota"]:
        show_quota(call, one["Quota"])


def _policy_facts(policy: responses.NamespacePolicy) -> list[tuple[str, object]]:
    idle = policy["IdleGPU"]
    durations = {
        "Default Run Duration": policy["DefaultRunDuration"],
        "Max Run Duration": policy["MaxRunDuration"],
        "Max Min Run Duration": policy["MaxMinRunDuration"],
        "Reservation Timeout": policy["ReservationTimeout"],
    }
    facts = (
        ("Max Priority", policy["MaxPriority"]),
        *((title, time and go_duration(time)) for title, time in durations.items()),
        ("Default Network", policy.get("DefaultNetwork")),
        ("Images", ",".join(policy["Images"] or ())),
        ("Required Meta", ",".join(policy["RequiredMeta"] or ())),
        ("Idle GPU", idle and f"{idle['Action'] or 'fail'} after {go_duration(idle['After'])} below {idle['Below']}%"),
        ("Max Stored Bytes", policy["MaxStoredBytes"] and size(policy["MaxStoredBytes"])),
        *(
            (f"Run As ({rule['Token']})", str(MappedUser(rule["UID"], rule["GID"], tuple(rule["Groups"] or ()))))
            for rule in policy.get("RunAs") or ()
        ),
    )
    return [(title, value) for title, value in facts if value]


@command("[options] <namespace>", TEMPLATE, takes=(1, 1))
def inspect(call: Call) -> None:
    """Print a namespace as JSON."""
    one = _find(call)
    if not call.prints_data(one):
        call.say(as_json(one))


@command(
    "[options] <input>",
    option("description", "Free-text description of the namespace.", value="text"),
    option("quota", "Name of an existing quota that limits the namespace.", value="name"),
    option("weight", "Fair-share weight: a namespace with weight 2 gets twice the share. Default: 1.", value="number"),
    switch("json", "Read the file as JSON."),
    switch("dry-run", "Change nothing, and list the stored jobs that the namespace would reject."),
    takes=(1, 1),
)
def apply(call: Call) -> None:
    """Write a namespace from a name or a file.

    The file is HCL or JSON; - reads standard input. What the file does not name stays, at any depth. To remove a
    setting, give it an empty value, such as "", [], an empty block or null.
    """
    wanted = call.args[0]
    if wanted == "-" or wanted.endswith((".hcl", ".json")) or Path(wanted).is_file():
        request = namespace_request(call, wanted)
    else:
        with call.trying("Error: cannot read the namespace"):
            found = call.read(api.get_namespaces(prefix=wanted))
        request = next((dict(one) for one in found if one["Name"] == wanted), {"Name": wanted})
    if not request.get("Name"):
        raise Failure("Error: cannot apply the namespace: the file does not set `name`")
    for flag, field in (("description", "Description"), ("quota", "Quota")):
        if call.has(flag):
            request[field] = call.text(flag)
    if call.has("weight"):
        request["FairShareWeight"] = _weight(call)
    _warn_of_stored_bytes(call, request["Name"], (request.get("Policy") or {}).get("MaxStoredBytes"))
    if call.on("dry-run"):
        _dry_run(call, request)
        return
    with call.trying("Error: cannot apply the namespace"):
        call.send(api.put_namespace(request))
    call.say(f'Applied namespace "{request["Name"]}"')


def _warn_of_stored_bytes(call: Call, name: str, limit: object) -> None:
    if not isinstance(limit, int) or limit <= 0:
        return
    stored = 0
    with suppress(OrchError):  # the request itself reports what is wrong
        for caches in (False, True):
            stored += call.send(api.get_usage_storage(caches=caches)).get(name, 0)
    if stored > limit:
        call.warn(
            f"Warning: the namespace stores {size(stored)}, more than a max_stored_bytes of {size(limit)}. With that "
            "limit, history and idle caches are deleted to fit, and uploads, results and checkpoints that do not fit "
            "are rejected. `orch job stop -purge` frees a job's data."
        )


def _weight(call: Call) -> float:
    text = call.text("weight")
    if not re.fullmatch(r"[0-9]{1,15}(\.[0-9]{1,15})?|\.[0-9]{1,15}", text):
        raise call.usage_error(f"-weight must be a positive number, such as 2 or 0.5; got {text!r}")
    return float(text)


def _dry_run(call: Call, request: Mapping[str, object]) -> None:
    with call.trying("Error: cannot check the namespace"):
        plan = call.send(api.put_namespaces_plan(request))
    rejected, name = plan["Rejected"] or (), request["Name"]
    call.say(f'Dry run: namespace "{name}" would reject {len(rejected)} of its {plan["Jobs"]} stored job(s)')
    if rejected:
        rows = ((one["JobID"], one["Status"], "; ".join(one["Problems"] or ())) for one in rejected)
        call.say("\n" + table((("Job ID", "Status", "Problems"), *rows)))
        call.say(
            "\nTheir allocations would keep running. Updates, scaling up, dispatches and periodic launches would fail."
        )


@command("[options] <namespace>", takes=(1, 1))
def delete(call: Call) -> None:
    """Remove a namespace that has no jobs."""
    try:
        with call.trying("Error: cannot delete the namespace"):
            call.send(api.delete_namespace(call.args[0]))
    except Failure as failure:
        if "has non-terminal jobs" in str(failure):  # Nomad's text, which names no job
            jobs = call.optional(api.get_jobs(namespace=call.args[0], filter='Status != "dead"')) or ()
            if names := [f'"{job["ID"]}"' for job in jobs]:
                raise Failure(f"{failure}\nStop these jobs first: {short_list(names)}") from failure
        raise
    call.say(f'Deleted namespace "{call.args[0]}"')
