"""`job validate`."""

from __future__ import annotations

from orch.cli.command import Call, command
from orch.cli.display.wrong_file import JobFile, checked_here, explained, format_problems, located, validation
from orch.cli.failure import has_responded
from orch.cli.files.jobfile import FLAGS, read_job, reject_wrong_configs
from orch.model import responses
from orch.model.errors import SystemFailure


@command("[options] <path>", *FLAGS, takes=(1, 1))
def validate(call: Call) -> int:
    """Check a job file for errors.

    Uses the cluster if one is reachable. Otherwise checks everything that does not depend on the cluster's namespaces,
    node pools and configuration.
    """
    found = read_job(call, call.args[0])
    with call.trying("Error: cannot validate the job"):
        try:
            response = validation(call, found)
        except SystemFailure as error:
            if has_responded(error):
                raise
            response = None
    if call.program == "nomad":
        reject_wrong_configs(call, found)
        return _print_for_scripts(call, response or _validate_locally(found))
    if response is None:
        call.warn(call.colour(f"Checked without a cluster: no server responds at {call.client.address}.\n", "33"))
        problems = checked_here(found)
    elif "Problems" in response:
        problems = explained(response["Problems"], found)
    else:  # a server of the previous release
        wrong = response["Error"] or "\n".join(response["ValidationErrors"] or ())
        problems = located(wrong, found) + located(response["Warnings"], found, are_warnings=True)
    if problems := found.warnings + problems:
        call.warn(format_problems(call, problems, found.name))
    if any(not one.is_warning for one in problems):
        return 1
    call.say(call.colour("Job validation successful", "1;32"))
    return 0


def _validate_locally(found: JobFile) -> responses.JobValidateResponse:
    """Validate locally, assuming that every namespace and node pool that the job names exists."""
    from orch.model.spec.intake.prepare import prepare
    from orch.model.spec.intake.settings import ANY_CLUSTER

    checked = prepare(found.job, ANY_CLUSTER)
    return {
        "DriverConfigValidated": False,
        "Error": checked.error,
        "ValidationErrors": None,
        "Warnings": checked.warnings,
    }


def _print_for_scripts(call: Call, response: responses.JobValidateResponse) -> int:
    """Print the result in the format that scripts for Nomad expect."""
    text = response["Error"] or "\n".join(response["ValidationErrors"] or ())
    if text:
        call.warn(call.colour(f"Job validation errors:\n{text}", "1;31"))
    if response["Warnings"]:
        call.say(call.colour(f"Job Warnings:\n{response['Warnings']}", "1;33") + "\n")
    if not text:
        call.say(call.colour("Job validation successful", "1;32"))
    return int(bool(text))
