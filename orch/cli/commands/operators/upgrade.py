"""`operator upgrade status` and `finalize`."""

from __future__ import annotations

from orch.cli.command import JSON, Call, command
from orch.cli.display.render import as_json, table
from orch.model.levels import Release
from orch.sdk.client import api


@command("[options]", JSON)
def status(call: Call) -> None:
    """Show each host's version of orch, the active feature level, and the next step of an upgrade."""
    with call.trying("Error: cannot get the upgrade status"):
        shown = call.send(api.get_operator_upgrade_status())
    if call.on("json"):
        call.say(as_json(shown))
        return
    rows: list[tuple[object, ...]] = [("Host", "Role", "Version", "Levels", "Status")]
    for member in shown["Members"] or ():
        levels = Release(oldest=member["OldestLevel"], newest=member["NewestLevel"]).levels
        role = "leader" if member["Leader"] else member["Role"]
        rows.append((member["Host"], role, member["Version"] or "unknown", levels, "up" if member["Up"] else "down"))
    call.say(table(rows))
    call.say(f"\nFeature level: {shown['Level']}")
    call.say(f"Next step: {shown['NextStep'] or 'none; no upgrade is in progress'}")


@command("[options]")
def finalize(call: Call) -> None:
    """Raise the feature level, after all hosts have been upgraded.

    The new version's features become available, and the previous version can no longer read the cluster's data.
    The command changes nothing while a server is down, or while a server or a ready node runs an older version.
    """
    with call.trying("Error: cannot finalize the upgrade"):
        level = call.send(api.put_operator_upgrade_finalize())["Level"]
    call.say(f"The cluster is at feature level {level}")
