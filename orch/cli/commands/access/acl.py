"""`acl bootstrap` and `acl policy ...`."""

from __future__ import annotations

from orch.cli.command import JSON, TEMPLATE, Call, command, option
from orch.cli.commands.access.acl_tokens import token_text
from orch.cli.display.render import pairs, table
from orch.cli.display.tables import name_list
from orch.cli.files.hcl_file import read_text
from orch.sdk.client import api


@command("[options] [<path>]", JSON, TEMPLATE, takes=(0, 1))
def bootstrap(call: Call) -> None:
    """Create the first management token.

    Works once per cluster. To choose the secret ID, pass a file that contains it, or - for standard input.
    """
    secret = read_text(call.args[0]).strip() if call.args else ""
    with call.trying("Error: cannot bootstrap ACLs"):
        token = call.send(api.put_acl_bootstrap({"BootstrapSecret": secret} if secret else None))
    if not call.prints_data(token):
        call.say(token_text(token))


@command("[options]", JSON, TEMPLATE)
def policy_list(call: Call) -> None:
    """List the cluster's ACL policies."""
    with call.trying("Error: cannot list the ACL policies"):
        found = call.send(api.get_acl_policies())
    if call.prints_data(found):
        return
    call.say(name_list(found) if found else "There are no policies")


@command("[options]", JSON, TEMPLATE)
def own_policies(call: Call) -> None:
    """List the ACL policies of the current token."""
    with call.trying("Error: cannot get the workload identity's policies"):
        found = call.send(api.get_acl_policy_self())
    if call.prints_data(found):
        return
    rows = [("Name", "Job ID", "Group Name", "Task Name")]
    for one in found or ():
        job = one.get("JobACL") or {}
        rows.append((one["Name"], job.get("JobID") or "", job.get("Group") or "", job.get("Task") or ""))
    call.say(table(rows) if found else "There are no policies")


@command("[options] <name>", JSON, TEMPLATE, takes=(1, 1))
def policy_info(call: Call) -> None:
    """Show an ACL policy and its rules."""
    with call.trying("Error: cannot get the ACL policy"):
        policy = call.send(api.get_acl_policy(call.args[0]))
    if call.prints_data(policy):
        return
    call.say(pairs((name, policy[name]) for name in ("Name", "Description", "CreateIndex", "ModifyIndex")))
    call.title("Rules")
    call.say(policy["Rules"].strip())
    for name in policy.get("DeletedNamespaces") or ():
        call.warn(
            f'Warning: namespace "{name}" was deleted, so the policy grants nothing there until it is applied again.'
        )


@command(
    "[options] <name> <path>",
    option("description", "Free-text description of the policy.", value="text"),
    option(
        "namespace-of-job",
        "Namespace of the job that -job names. Default: the -namespace option.",
        value="name",
        needs="job",
    ),
    option("job", "Attach the policy to the workload identities of this job.", value="id"),
    option("group", "With -job, attach the policy only to this task group.", value="name", needs="job"),
    option("task", "With -group, attach the policy only to this task.", value="name", needs="group"),
    takes=(2, 2),
)
def policy_apply(call: Call) -> None:
    """Write an ACL policy from a rules file.

    A path of - reads the rules from standard input.
    """
    name, where = call.args
    request: dict[str, object] = {
        "Name": name,
        "Description": call.text("description"),
        "Rules": read_text(where),
    }
    if call.text("job"):
        space = call.text("namespace-of-job") or call.namespace or "default"
        request["JobACL"] = {"Namespace": space, "JobID": call.text("job"), "Group": call.text("group"),
                             "Task": call.text("task")}  # fmt: skip
    with call.trying("Error: cannot write the ACL policy"):
        call.send(api.put_acl_policy(name, request))
    call.say(f'Applied ACL policy "{name}"')


@command("[options] <name>", takes=(1, 1))
def policy_delete(call: Call) -> None:
    """Remove an ACL policy."""
    with call.trying("Error: cannot delete the ACL policy"):
        call.send(api.delete_acl_policy(call.args[0]))
    call.say(f'Deleted ACL policy "{call.args[0]}"')
