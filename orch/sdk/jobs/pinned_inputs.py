"""Tells the user which versions a job reads."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import msgspec

from orch.model.errors import OrchError
from orch.model.run_data.data_info import InputInfo
from orch.model.util.sizes import plural
from orch.model.values import HOUR, MINUTE, SECOND
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client


def inputs_of(client: Client, job: Mapping[str, Any], namespace: str | None) -> list[InputInfo]:
    """Of a registered job, given as JSON; none if the servers or the token cannot tell."""
    tasks = (task for group in job.get("TaskGroups") or () for task in group.get("Tasks") or ())
    if any((task.get("Orch") or {}).get("Inputs") for task in tasks):
        with suppress(OrchError):
            namespace = namespace or client.namespace or None  # a request's None would mean the default namespace
            request = api.get_data_inputs(job=job.get("ID") or job.get("Name"), namespace=namespace)
            return msgspec.convert(request.send(client), list[InputInfo])
    return []


def submission_lines(client: Client, job: Mapping[str, Any], namespace: str | None) -> Iterator[str]:
    """A line for each pin of a job that has just been submitted."""
    for given in inputs_of(client, job, namespace):
        yield f"Input {describe(given)}"


def describe(given: InputInfo) -> str:
    """Such as `corpus@3 in data: put by ada 7 days ago`."""
    age = f" {_ago(time.time_ns() - given.time)}" if given.time else ""
    return f"{given.ref} in {given.path}: {given.origin}{age}"


def _ago(nanoseconds: int) -> str:
    for unit, name in ((24 * HOUR, "day"), (HOUR, "hour"), (MINUTE, "minute"), (SECOND, "second")):
        if (count := nanoseconds // unit) > 0:
            return f"{count} {plural(count, name)} ago"
    return "just now"
