"""`service ...`: the service catalog."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.failure import Failure
from orch.cli.lookup import path
from orch.cli.paging import FILTER, PAGES, asked_page, print_next_token
from orch.cli.render import pairs, short, table
from orch.cli.shapes import shaped
from orch.model.values import Json


def _table(groups: Sequence[Json], *, with_namespace: bool) -> str:
    space = ("Namespace",) if with_namespace else ()
    rows: list[tuple[object, ...]] = [("Service Name", *space, "Tags")]
    for group in groups:
        for one in sorted(group["Services"], key=lambda service: service["ServiceName"]):
            own = (group["Namespace"],) if with_namespace else ()
            rows.append((one["ServiceName"], *own, _tags(one)))
    return table(rows)


def _tags(service: Json) -> str:
    return f"[{','.join(service['Tags'] or ())}]"


@command("[options]", FILTER, JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the services in the catalog."""
    with call.trying("Error: cannot list the service registrations"):
        groups = call.client.get("/v1/services", filter=call.text("filter") or None).data
    if not groups:
        call.say("There are no registered services")
        return
    if not call.prints_data(groups):
        call.say(_table(groups, with_namespace=call.namespace == "*"))


@command(
    "[options] <service_name>",
    switch("passing", "List only the instances whose checks all pass."),
    FILTER,
    *PAGES,
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(1, 1),
)
def info(call: Call) -> None:
    """List a service's instances and addresses."""
    prefix = call.args[0]
    with call.trying("Error: cannot list the service registrations"):
        groups = call.client.get("/v1/services", prefix=prefix).data or []
        names = [(group["Namespace"], one["ServiceName"]) for group in groups for one in group["Services"]]
        exact = [one for one in names if one[1] == prefix]
        if not names:
            raise Failure(f'No service starts with "{prefix}": see `{call.program} service list`')
        if len(names) > 1 and len(exact) != 1:
            raise Failure(
                f"Several services have this prefix; type more of the name\n\n{_table(groups, with_namespace=True)}"
            )
        namespace, name = (exact or names)[0]
        passing = {"passing": True} if call.on("passing") else {}
        data, meta = call.client.get(path("service", name), namespace=namespace, **passing, **asked_page(call))
    health = {one["ID"]: one.get("Health") or "no checks" for one in data or ()}
    found = sorted(shaped("ServiceRegistration", data), key=lambda one: one["JobID"])
    if not found:
        call.say(f'No registration of service "{name}" matches')
        return
    if call.prints_data(found):
        return
    call.say(_details(found, health) if call.on("verbose") else _instances(found, health if call.is_terminal else {}))
    print_next_token(call, meta.next_token)


def _instances(found: Sequence[Json], health: Mapping[str, str]) -> str:
    rows = [("Job ID", "Address", "Tags", "Node ID", "Alloc ID", *(["Health"] if health else []))]
    for one in found:
        address = f"{one['Address']}:{one['Port']}" if one["Port"] else one["Address"]
        own = [health[one["ID"]]] if health else []
        rows.append((one["JobID"], address, _tags(one), short(one["NodeID"]), short(one["AllocID"]), *own))
    return table(rows)


def _details(found: Sequence[Json], health: Mapping[str, str]) -> str:
    names = ("ID", "ServiceName", "Namespace", "JobID", "AllocID", "NodeID", "Datacenter")
    titles = ("ID", "Service Name", "Namespace", "Job ID", "Alloc ID", "Node ID", "Datacenter")
    strings = []
    for one in found:
        facts = [(title, one[name]) for title, name in zip(titles, names, strict=True)]
        facts += [("Address", f"{one['Address']}:{one['Port']}"), ("Tags", _tags(one))]
        strings.append(pairs(facts + [("Health", health[one["ID"]])] * (health[one["ID"]] != "no checks")) + "\n")
    return "\n".join(strings)


@command(
    "[options] <service_name> <service_id>",
    takes=(2, 2),
)
def delete(call: Call) -> None:
    """Remove one instance from the service catalog.

    Use this for a registration left behind by a lost node.
    """
    with call.trying("Error: cannot delete the service registration"):
        call.client.delete(path("service", *call.args))
    call.say("Deleted the service registration")
