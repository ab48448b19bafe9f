"""`namespace ...`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.file_schema import Schema, check_api_json, checked
from orch.cli.hcl_file import read_block
from orch.cli.lookup import path
from orch.cli.quota_usage import show_quota
from orch.cli.render import as_json, pairs, table

Json = Mapping[str, Any]
SCHEMA: Schema = {
    **dict.fromkeys(("name", "description", "quota"), str),
    "fair_share_weight": float,
    "meta": dict,
    "capabilities": dict.fromkeys(
        ("enabled_task_drivers", "disabled_task_drivers", "enabled_network_modes", "disabled_network_modes"), list
    ),
    "node_pool_config": {"default": str, "allowed": list, "denied": list},
}


def write_example(call: Call, where: str, text: str, what: str, *, quiet: bool = False) -> None:
    """Write a starter file without overwriting an existing file."""
    try:
        with open(where, "x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        raise Failure(f"File {where!r} already exists: choose another name") from None
    except OSError as error:
        raise Failure(f"Error: cannot write {where!r}: {error.strerror}") from None
    if not quiet:
        call.say(f"Wrote a starter {what} to {where}")


def _read(call: Call, **params: str) -> list[Json]:
    """The namespaces with Nomad's fields, and with `FairShareWeight` unless the weight is 1."""
    from orch.cli.shapes import shaped

    found = call.client.get("/v1/namespaces", **params).data
    return [shaped("Namespace", one) | {key: one[key] for key in one.keys() & {"FairShareWeight"}} for one in found]


def _table(namespaces: list[Json]) -> str:
    return table((("Name", "Description"), *((one["Name"], one["Description"]) for one in namespaces)))


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the cluster's namespaces."""
    with call.trying("Error: cannot list the namespaces"):
        found = _read(call)
    if not call.prints_data(found):
        call.say(_table(found))


def _find(call: Call, prefix: str) -> Json:
    with call.trying("Error: cannot list the namespaces"):
        found = _read(call, prefix=prefix)
    exact = [one for one in found if one["Name"] == prefix]
    if not found:
        raise Failure(f'No namespace starts with "{prefix}": see `{call.program} namespace list`')
    if not exact and len(found) > 1:
        raise Failure(f"Several namespaces have this prefix; type more of the name\n\n{_table(found)}")
    only: Json = (exact or found)[0]
    return only


@command("[options] <namespace>", JSON, TEMPLATE, takes=(1, 1))
def status(call: Call) -> None:
    """Show a namespace's capabilities and metadata."""
    one = _find(call, call.args[0])
    if call.prints_data(one):
        return
    may = one["Capabilities"] or {}
    facts = [("Name", one["Name"]), ("Description", one["Description"]), ("Quota", one["Quota"])]
    if one.get("FairShareWeight"):
        facts.append(("Fair Share Weight", f"{one['FairShareWeight']:g}"))
    for title, field, default in (
        ("Enabled Drivers", "EnabledTaskDrivers", "*"),
        ("Disabled Drivers", "DisabledTaskDrivers", ""),
        ("Enabled Network Modes", "EnabledNetworkModes", "*"),
        ("Disabled Network Modes", "DisabledNetworkModes", ""),
    ):
        facts.append((title, ",".join(may.get(field) or ()) or default))
    call.say(pairs(facts))
    if one["Meta"]:
        call.title("Metadata")
        call.say(pairs(sorted(one["Meta"].items())))
    if one["Quota"]:
        show_quota(call, one["Quota"])


@command("[options] <namespace>", TEMPLATE, takes=(1, 1))
def inspect(call: Call) -> None:
    """Print a namespace as JSON."""
    one = _find(call, call.args[0])
    if not call.prints_data(one):
        call.say(as_json(one))


@command(
    "[options] <input>",
    option("description", "Free-text description of the namespace.", value="text"),
    option("quota", "Name of an existing quota that limits the namespace.", value="name"),
    option("weight", "Fair-share weight: a namespace with weight 2 gets twice the share. Default: 1.", value="number"),
    switch("json", "Read the file as JSON."),
    takes=(1, 1),
)
def apply(call: Call) -> None:
    """Write a namespace from a name or a file.

    The file is HCL or JSON; - reads standard input.
    """
    wanted = call.args[0]
    if wanted == "-" or wanted.endswith((".hcl", ".json")) or Path(wanted).is_file():
        request = _of_file(call, read_block(wanted, "namespace", is_json=call.on("json")))
    else:
        with call.trying("Error: cannot read the namespace"):
            found = call.read("Namespace", "/v1/namespaces", prefix=wanted)
        request = dict(next((one for one in found if one["Name"] == wanted), {"Name": wanted}))
    if not request.get("Name"):
        raise Failure("Error: cannot apply the namespace: the file does not set `name`")
    for flag, field in (("description", "Description"), ("quota", "Quota")):
        if call.has(flag):
            request[field] = call.text(flag)
    if call.has("weight"):
        request["FairShareWeight"] = _weight(call)
    with call.trying("Error: cannot apply the namespace"):
        call.client.put("/v1/namespace", request)
    call.say(f'Applied namespace "{request["Name"]}"')


def _weight(call: Call) -> float:
    text = call.text("weight")
    if not re.fullmatch(r"[0-9]{1,15}(\.[0-9]{1,15})?|\.[0-9]{1,15}", text):
        raise call.usage_error(f"-weight must be a positive number, such as 2 or 0.5; got {text!r}")
    return float(text)


def _of_file(call: Call, data: Json) -> dict[str, Any]:
    """The API request for a namespace file."""
    if "Name" in data:
        check_api_json(call, {key: data[key] for key in data if key != "FairShareWeight"}, "Namespace")
        return dict(data)
    data = checked(call, data, SCHEMA)
    request: dict[str, Any] = {
        "Name": data.get("name"),
        "Description": data.get("description", ""),
        "Quota": data.get("quota", ""),
        "Meta": data.get("meta"),
        "FairShareWeight": data.get("fair_share_weight", 1),
    }
    if may := data.get("capabilities"):
        request["Capabilities"] = {
            "EnabledTaskDrivers": may.get("enabled_task_drivers"),
            "DisabledTaskDrivers": may.get("disabled_task_drivers"),
            "EnabledNetworkModes": may.get("enabled_network_modes"),
            "DisabledNetworkModes": may.get("disabled_network_modes"),
        }
    if pools := data.get("node_pool_config"):
        names = {"Default": "default", "Allowed": "allowed", "Denied": "denied"}
        request["NodePoolConfiguration"] = {field: pools.get(name) for field, name in names.items()}
    return request


@command("[options] <namespace>", takes=(1, 1))
def delete(call: Call) -> None:
    """Remove a namespace that has no jobs."""
    with call.trying("Error: cannot delete the namespace"):
        call.client.delete(path("namespace", call.args[0]))
    call.say(f'Deleted namespace "{call.args[0]}"')
