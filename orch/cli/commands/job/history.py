"""`job history`, `job inspect` and `job tag`: the versions of a job."""

from __future__ import annotations

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.job_diff import job_diff
from orch.cli.display.render import as_json, moment, pairs
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.model import responses
from orch.sdk.client import api
from orch.task.pasting import shell_word


@command(
    "[options] <job>",
    switch("p", "Print the diff between each version and its predecessor."),
    switch("full", "Print the full JSON definition of each version."),
    option("version", "Show only this job version.", value="number"),
    option("diff-tag", "With -p, compare each version with the version that has this tag.", value="name"),
    option("diff-version", "With -p, compare each version with this version.", value="number"),
    JSON,
    TEMPLATE,
    takes=(1, 1),
)
def history(call: Call) -> None:
    """List a job's versions, newest first."""
    if (call.on("json") or call.text("t")) and (call.on("p") or call.on("full")):
        raise Failure("-p and -full apply only to text output: omit -json and -t")
    if (call.text("diff-tag") or call.text("diff-version")) and not call.on("p"):
        raise Failure("-diff-tag and -diff-version need -p")
    job_id, namespace = find_job(call, call.args[0])
    request = api.get_job_versions(
        job_id,
        namespace=namespace,
        diffs=call.on("p") or None,
        diff_tag=call.text("diff-tag") or None,
        diff_version=call.text("diff-version") or None,
    )
    with call.trying("Error: cannot list the job versions"):
        response = call.read(request)
    versions, diffs = response["Versions"], response["Diffs"] or []
    if call.text("version"):
        wanted = _number(call.text("version"))
        at = next((at for at, one in enumerate(versions) if one["Version"] == wanted), None)
        if at is None:
            raise Failure(f"Job {job_id!r} has no version {wanted}")
        versions, diffs = versions[at : at + 1], diffs[at : at + 1]
    if not call.prints_data(versions[0] if call.text("version") else versions):
        call.say("\n\n".join(_version(call, one, diffs[at : at + 1]) for at, one in enumerate(versions)))


def _number(text: str) -> int:
    if not text.isdecimal():
        raise Failure(f'Invalid version "{text}": expected an integer')
    return int(text)


def _version(call: Call, job: responses.Job, diff: list[responses.JobDiff]) -> str:
    facts: list[tuple[str, object]] = [
        ("Version", job["Version"]),
        ("Stable", job["Stable"]),
        ("Submit Date", moment(job["SubmitTime"])),
    ]
    if job["VersionTag"]:
        about = job["VersionTag"]["Description"]
        facts += [("Tag Name", job["VersionTag"]["Name"]), *([("Tag Description", about)] if about else [])]
    width = max(len(name) for name, _ in facts)
    text = pairs(facts)
    if diff and diff[0]["Type"] != "None":
        text += f"\n{'Diff'.ljust(width)} = \n{job_diff(diff[0], call.colour)}"
    return text + (f"\n{'Full'.ljust(width)} = JSON Job:\n{as_json(job)}" if call.on("full") else "")


@command(
    "[options] <job>",
    switch("hcl", "Print the job file as it was submitted."),
    switch("with-vars", "With -hcl, also print the input variables of the submission."),
    option("version", "Print this job version instead of the latest.", value="number"),
    JSON,
    TEMPLATE,
    takes=(0, 1),
)
def inspect(call: Call) -> None:
    """Print a job's stored definition."""
    if call.on("with-vars") and not call.on("hcl"):
        raise Failure("-with-vars needs -hcl")
    if call.on("hcl") and (call.on("json") or call.text("t")):
        raise Failure("cannot use -hcl with -json or -t")
    if not call.args:
        with call.trying("Error: cannot list the jobs"):
            if call.prints_data(lambda: call.read(api.get_jobs())):
                return
        raise call.usage_error("Name a job, or list all jobs with -json or -t")
    job_id, namespace = find_job(call, call.args[0])
    with call.trying("Error: cannot get the job"):
        versions: list[responses.Job] = []
        if call.text("version") or call.on("hcl"):
            versions = call.read(api.get_job_versions(job_id, namespace=namespace))["Versions"]
        if call.text("version"):
            wanted = _number(call.text("version"))
            versions = [one for one in versions if one["Version"] == wanted]
            if not versions:
                raise Failure(f'Error: job "{job_id}" has no version {wanted}')
        if call.on("hcl"):
            _source(call, job_id, namespace, versions[0]["Version"])
            return
        job = versions[0] if versions else call.read(api.get_job(job_id, namespace=namespace))
    if call.text("t"):
        call.prints_data(job)
    else:
        call.say(as_json({"Job": job}))


def _source(call: Call, job_id: str, namespace: str, version: int) -> None:
    """Print the submitted job file."""
    found = call.send(api.get_job_submission(job_id, namespace=namespace, version=version))
    call.stdout.write_exact(found["Source"] + "\n")
    if call.on("with-vars"):
        given = tuple(f"{name}={value}" for name, value in sorted((found["VariableFlags"] or {}).items()))
        source = call.command_for("job inspect -hcl", job_id, namespace=namespace, version=version)
        submission = call.command_for("job run", namespace=namespace, var=given)
        if variables := found["Variables"]:  # a file's text, whose values -var would read differently
            submission += f" -var-file <(printf %s {shell_word(variables)})"
        call.warn(f"\nTo resubmit with the same variables:\n\n$ {source} |\n    {submission} -\n")


@command(
    "[options] -name <name> <job>",
    option("name", "Name of the tag. Required.", value="name"),
    option("description", "Free-text description of the tag.", value="text"),
    option("version", "Job version to tag. Default: the latest.", value="number"),
    takes=(1, 1),
)
def tag(call: Call) -> None:
    """Tag a job version.

    A tagged version is exempt from garbage collection.
    """
    name = _name(call)
    job_id, namespace = find_job(call, call.args[0])
    with call.trying("Error: cannot tag the version"):
        version = _number(call.text("version")) if call.text("version") else None
        if version is None:
            version = call.read(api.get_job(job_id, namespace=namespace))["Version"]
        request = {"Version": version, "Description": call.text("description")}
        call.send(api.put_job_versions_tag(job_id, name, request, namespace=namespace))
    call.say(f'Tagged version {version} as "{name}"')


@command(
    "[options] -name <name> <job>",
    option("name", "Name of the tag. Required.", value="name"),
    takes=(1, 1),
)
def untag(call: Call) -> None:
    """Untag a job version."""
    name = _name(call)
    job_id, namespace = find_job(call, call.args[0])
    with call.trying("Error: cannot remove the tag"):
        call.send(api.delete_job_versions_tag(job_id, name, None, namespace=namespace))
    call.say(f'Removed the tag "{name}" from job "{job_id}"')


def _name(call: Call) -> str:
    if not call.text("name"):
        raise call.usage_error("Name the tag with -name")
    return call.text("name")
