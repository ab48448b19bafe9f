"""Differences of two jobs, what they will cause, and whether one may become the other."""

from __future__ import annotations

import json
from functools import partial
from typing import Any, Final

from orch.model.encoding.codec import to_json
from orch.model.errors import UserError
from orch.model.jobs.job import Job
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.diffs.annotate import annotate
from orch.model.spec.diffs.diff import job_diff, update_problem
from orch.model.spec.diffs.tree import JobDiff
from orch.model.spec.intake.prepare import from_api_json
from orch.model.spec.intake.server import to_job
from tests.support.vectors import Case, check_cases, documents
from tests.vectors.errors import as_recorded
from tests.vectors.jobspec.shared import compare, with_settings

HIDDEN: Final = (
    25, 26, 53, 54, 55, 74, 133, 192, 193, 194, 195, 233, 254, 279, 280, 281, 283, 289, 290, 291, 294, 296, 304, 314,
    316, 334, 335, 356, 379, 381,
)  # fmt: skip
DIFFERS: Final = {
    f"diff-{number:03}": "orch shows changes that Nomad's plan omits: spreads, lifecycle, restart, check args, and more"
    for number in HIDDEN
} | {"diff-083": "max_client_disconnect is translated, so it changes the job"}

LISTS: Final = frozenset({"Fields", "Objects", "TaskGroups", "Tasks", "Updates", "Annotations"})


def test_jobs_differ_as_recorded() -> None:
    for document in documents("jobspec", "diff*.json"):
        check_cases(document["cases"], partial(check, document["bases"]), DIFFERS)


def check(bases: dict[str, Any], case: Case) -> str | None:
    expected = case["expect"]
    old, new = both_jobs(bases, case["in"])
    if old is not None and new is not None:
        said = {"spec_changed": not old.asks_same(new), "update_error": update_problem(old, new)}
        wanted = {key: expected.get(key, "") for key in said}
        if difference := compare(wanted, as_recorded(case["id"], wanted, said)):
            return difference
    if "diff_error" in expected:
        try:
            job_diff(old, new)
        except UserError as error:
            return compare(expected["diff_error"], as_recorded(case["id"], expected["diff_error"], str(error)))
        return "two different jobs were compared"
    is_sorted = not expected.get("order_varies")
    plain = job_diff(old, new)
    return (
        compare(shown(expected["diff"], is_sorted), shown(to_json(plain), is_sorted))
        or compare(shown(expected.get("diff_contextual"), is_sorted), contextual(old, new, expected, is_sorted))
        or compare(
            {note["at"]: note["annotations"] for note in expected.get("annotations") or ()}, notes(annotate(plain))
        )
    )


def both_jobs(bases: dict[str, Any], given: dict[str, Any]) -> tuple[Job | None, Job | None]:
    if "base" not in given:
        old, new = (bases[given[side]] if given[side] else None for side in ("old", "new"))
    else:
        base = bases[given["base"]]
        old = with_settings(base, given.get("old_set", {}))
        new = with_settings(base, given.get("new_set", {}))
    return as_job(old), as_job(new)


def as_job(document: dict[str, Any] | None) -> Job | None:
    if document is None:
        return None
    job, problems = from_api_json(document)
    assert not problems, problems
    return to_job(canonicalize(job))


def contextual(old: Job | None, new: Job | None, expected: dict[str, Any], is_sorted: bool) -> Any:
    if "diff_contextual" not in expected:  # left out for some large ones
        return None
    return shown(to_json(job_diff(old, new, contextual=True)), is_sorted)


def shown(diff: Any, is_sorted: bool) -> Any:
    """The difference without empty lists; sorted by text where Nomad's own order is chance."""
    if isinstance(diff, dict):
        return {
            key: shown(value, is_sorted)
            for key, value in diff.items()
            if value is not None and (value or key not in LISTS)
        }
    if isinstance(diff, list | tuple):
        items = [shown(item, is_sorted) for item in diff]
        return items if is_sorted else sorted(items, key=lambda item: json.dumps(item, sort_keys=True))
    return diff


def notes(diff: JobDiff) -> dict[str, list[str]]:
    found = {}
    for group in diff.task_groups:
        for field in group.fields:
            found[f"TaskGroups[{group.name}].Fields[{field.name}]"] = list(field.annotations)
        for task in group.tasks:
            found[f"TaskGroups[{group.name}].Tasks[{task.name}]"] = list(task.annotations)
    return {place: strings for place, strings in found.items() if strings}
