"""`data ...`."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.render import moment, pairs, size, table
from orch.cli.lookup import read_or_none
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.model import responses
    from orch.model.run_data.data_info import DataVersionInfo
    from orch.sdk.data.named_data import NamedData
    from orch.sdk.jobs.handle import JobHandle

SUMMARY_LENGTH: Final = 60


def _data(call: Call) -> NamedData:
    from orch.sdk.data.named_data import NamedData

    return NamedData(lambda: call.client)


def name_pins(call: Call, job: Mapping[str, Any], namespace: str | None) -> None:
    """Print the versions that a job file's job reads."""
    from orch.sdk.jobs.pinned_inputs import submission_lines

    for line in submission_lines(call.client, job, namespace):
        call.warn(line)


def input_fields(call: Call, job: responses.Job) -> list[tuple[str, object]]:
    """For `job status`: the versions that the job reads."""
    from orch.sdk.jobs.pinned_inputs import describe, inputs_of

    return [("Input", describe(given)) for given in inputs_of(call.client, job, job["Namespace"])]


def name_published(call: Call, job: JobHandle) -> None:
    """Print the versions of a run with -publish, whose program has succeeded. Raises: Failure if there are none."""
    if call.texts("publish"):
        with call.trying("Error: nothing is published"):
            job.wait("complete", timeout=math.inf)
        for name in _data(call).list(job=job.id):
            call.warn(f"Published {name.versions[0].ref} ({size(name.versions[0].size)})")


def published_fields(call: Call, job: responses.Job) -> list[tuple[str, object]]:
    """For `job status`: the job's versions, which do not expire with its result."""
    tasks = (task for group in job["TaskGroups"] for task in group["Tasks"])
    if not any((task.get("Orch") or {}).get("Publish") for task in tasks):
        return []
    names = read_or_none(call, api.get_data(job=job["ID"], namespace=job["Namespace"])) or ()
    versions = [version for name in names for version in name["Versions"] or ()]
    sizes = ", ".join(f"{version['Ref']} ({size(version['Size'])})" for version in versions)
    warnings = [("Warning", warning) for version in versions for warning in version.get("Warnings") or ()]
    return [("Published", f"{sizes}; versions never expire"), *warnings] if versions else []


@command(
    "[options] <name> <path> | <name> job:<job>:<output> | <name> <bucket URL>",
    option("base", "Add the files to this version's files, which need not be on this machine.", value="name[@version]"),
    option("include", "Path or glob of an untracked credential file to store. Repeatable.", (), "path"),
    switch("anonymous", "Import from a public bucket, without credentials."),
    option("disk", "Disk space that the run of an import requests, such as 500GiB.", value="size"),
    takes=(2, 2),
)
def put(call: Call) -> None:
    """Upload a directory or a file as the next version of a name, and print that version.

    Only chunks that the namespace lacks are sent, so an interrupted upload continues when it is repeated.
    .git and untracked credential files, such as .env, are left out.

    job:JOB:OUTPUT names an output of a run that has succeeded, which is neither downloaded nor copied.

    s3://BUCKET/PREFIX and gs://BUCKET/PREFIX are imported by a run, which gets this shell's credentials as secrets:
    AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or GOOGLE_APPLICATION_CREDENTIALS or GOOGLE_OAUTH_ACCESS_TOKEN.
    AWS_REGION and AWS_ENDPOINT_URL say where an S3 bucket is.
    """
    with call.trying("Error: cannot put the data"):
        name, path = call.args
        disk = call.text("disk") or None
        base, include = call.text("base"), call.texts("include")
        call.say(_data(call).put(name, path, base=base, include=include, anonymous=call.on("anonymous"), disk=disk).ref)


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the names of a namespace, and the names that other teams share with it."""
    with call.trying("Error: cannot list the data"):
        found = _data(call).list()
    if call.prints_data(lambda: msgspec.to_builtins(found)):
        return
    rows = [
        (
            f"{name.namespace}/{name.ref}" if call.namespace == "*" else name.ref,
            name.versions[0].number,
            size(name.versions[0].size),
            moment(name.versions[0].time),
            name.version_count,
            ",".join(name.tags),
            ",".join(name.shared_with),
        )
        for name in found
    ]
    head = ("Name", "Newest", "Size", "Created", "Versions", "Tags", "Shared With")
    call.say(table((head, *rows)) if rows else f"No named data: `{call.program} data put NAME PATH` adds a name")


@command(
    "[options] <name>[@<version or tag>]", switch("files", "List the version's files."), JSON, TEMPLATE, takes=(1, 1)
)
def show(call: Call) -> None:
    """Show the versions of a name, or one version with its run, commit, inputs and users."""
    from orch.sdk.launch.transfers import shown

    ref = call.args[0]
    with call.trying("Error: cannot show the data"):
        name = _data(call).show(ref)
        files = _data(call).files(name.versions[0].ref) if call.on("files") else None
    if call.prints_data(lambda: msgspec.to_builtins(name) if files is None else files):
        return
    if files is not None:
        call.say(table([("Size", "Path"), *((size(count), shown(path)) for path, count in files.items())]))
    elif "@" in ref:
        call.say(_details(name.versions[0]))
    else:
        rows = (
            (
                one.ref,
                size(one.size),
                moment(one.time),
                ",".join(one.tags),
                one.job_id,
                ",".join(one.inputs),
                _summary(one),
            )
            for one in name.versions
        )
        head = ("Version", "Size", "Created", "Tags", "Run", "Inputs", "Note")
        has_notes = any(map(_summary, name.versions))
        call.say(table([row if has_notes else row[:-1] for row in (head, *rows)]))
        for version in name.versions:
            for warning in version.warnings:
                call.warn(f"Warning about {version.ref}: {warning}")
        if name.shared_with:
            call.say(f"\nShared with: {', '.join(name.shared_with)}")


def _printable(text: str) -> str:
    """A note may come from another team, and must not control the terminal."""
    return "".join(letter if letter.isprintable() else repr(letter)[1:-1] for letter in text)


def _summary(version: DataVersionInfo) -> str:
    """The start of the note and the metadata."""
    words = [version.note.partition("\n")[0], *(f"{key}={value}" for key, value in (version.meta or {}).items())]
    text = _printable(" ".join(filter(None, words)))
    return text if len(text) <= SUMMARY_LENGTH else f"{text[: SUMMARY_LENGTH - 3]}..."


def _details(version: DataVersionInfo) -> str:
    return pairs(
        (
            ("Version", version.ref),
            ("Size", size(version.size)),
            ("Created", moment(version.time)),
            ("Tags", ", ".join(version.tags)),
            ("Owner", version.owner),
            ("Run", version.job_id),
            ("Commit", version.commit),
            ("Inputs", ", ".join(version.inputs)),
            ("Used By", ", ".join(version.users)),
            *([("Note", _printable(version.note))] if version.note else ()),
            *(("Meta", _printable(f"{key}={value}")) for key, value in (version.meta or {}).items()),
            *(("Warning", warning) for warning in version.warnings),
        )
    )


@command("[options] <name>[@<version or tag>] [<directory>]", takes=(1, 2))
def get(call: Call) -> None:
    """Download a version. The default directory has the data's name."""
    from orch.model.run_data.data_refs import DataRef

    with call.trying("Error: cannot get the data"):
        directory = call.args[1] if len(call.args) > 1 else DataRef.parse(call.args[0]).name
        version = _data(call).show(call.args[0]).versions[0]
        files = _data(call).get(version.ref, directory)
    call.say(f"Downloaded {version.ref} to {directory}: {len(files)} file(s), {size(version.size)}")


@command("[options] <name>[@<version or tag>] <tag>", switch("delete", "Remove the tag from the name."), takes=(2, 2))
def tag(call: Call) -> None:
    """Point a tag at a version. Jobs that were submitted keep the versions that they have."""
    ref, name = call.args
    with call.trying("Error: cannot change the tag"):
        ref = ref if call.on("delete") else _data(call).show(ref).versions[0].ref
        _data(call).tag(ref, name, delete=call.on("delete"))
    call.say(f'Removed the tag "{name}" from {ref}' if call.on("delete") else f'Tagged {ref} as "{name}"')


@command(
    "[options] <name>[@<version or tag>] [<text>]",
    option("meta", "Set a key of the version's metadata; an empty value removes the key.", (), "key=value"),
    takes=(1, 2),
)
def note(call: Call) -> None:
    """Set a version's note or metadata, such as its score. An empty text removes the note."""
    from orch.cli.commands.volume.files import pairs_of

    text, meta = call.args[1] if len(call.args) > 1 else None, pairs_of(call, "meta")
    if text is None and not meta:
        raise call.usage_error("Pass a text, or -meta")
    with call.trying("Error: cannot change the note"):
        ref = _data(call).show(call.args[0]).versions[0].ref
        _data(call).note(ref, text, meta=meta)
    call.say(f"Updated {ref}")


@command("[options] <name> <namespace>", switch("revoke", "Stop sharing the name."), takes=(2, 2))
def share(call: Call) -> None:
    """Let another team read all versions of a name, which that team writes as NAMESPACE/NAME."""
    name, reader = call.args
    with call.trying("Error: cannot change the sharing"):
        _data(call).share(name, reader, revoke=call.on("revoke"))
    if call.on("revoke"):
        call.say(f'Stopped sharing {name} with namespace "{reader}"')
    else:
        call.say(f'Namespace "{reader}" can now read {call.namespace or "default"}/{name.rpartition("/")[2]}')


@command("[options] <name>@<version or tag> | -all <name>", switch("all", "Delete all versions."), takes=(1, 1))
def delete(call: Call) -> None:
    """Delete a version, unless it has a tag or an unfinished job reads it. Its number is never used again."""
    with call.trying("Error: cannot delete the data"):
        _data(call).delete(call.args[0], all=call.on("all"))
    call.say(f"Deleted all versions of {call.args[0]}" if call.on("all") else f"Deleted {call.args[0]}")
