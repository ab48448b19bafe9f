"""Whole job files: as parsed, with the client library's defaults, and as the server keeps them; and bad ones."""

from __future__ import annotations

import json
from collections import Counter
from typing import Any, Final

from orch.model.jobs.job import Job
from orch.model.lang.hcl.diagnostics import Diagnostic, Range
from orch.model.lang.hcl.scope import Host
from orch.model.lang.hcl.variables import Inputs
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.files.parse_file import ParsedFile, parse_file
from orch.model.spec.files.to_hcl import to_hcl
from orch.model.spec.intake.prepare import from_api_json, prepare
from orch.model.spec.intake.server import to_job
from orch.model.spec.intake.submission import API_VARIABLES
from orch.model.spec.intake.superseded import SUCCESSORS
from tests.support.vectors import Case, cases, check_cases, files, load
from tests.vectors.jobspec.language import Files, unlisted
from tests.vectors.jobspec.shared import compare

DIFFERS: Final[dict[str, str]] = {
    "constraints_every_form": "`set_contains_any` and `_all` of a constraint count; Nomad reads and forgets them",
    "group_level_vault_secret": "a group's secret reaches every task; Nomad gives a task its own one twice instead",
    "crlf_newlines": "a heredoc gets LF line ends; Nomad keeps the CRs, which break scripts",
    **dict.fromkeys(
        ("durations_zoo", "durhcl-shutdown_delay-04", "durhcl-shutdown_delay-05"),
        "a small duration without a unit is an error; Nomad reads nanoseconds",
    ),
    "err-178": "an affinity weight of 300 is an error; Nomad makes it 44",
    "err-278": "locals that refer to one another are also named as what they are",
}


def job_files() -> list[Case]:
    """Every job file with what was recorded of it."""
    return [
        {**load(path), "id": path.stem, "text": path.with_suffix(".hcl").read_bytes()}
        for path in files("jobspec", "hcl/*.json")
    ]


def test_files_are_parsed_as_recorded() -> None:
    def check(case: Case) -> str | None:
        parsed = parse_file(case["text"])
        if "parsed" not in case:
            return None if not parsed.is_valid else "a file that Nomad refuses was accepted"
        return errors_of(parsed) or compare(case["parsed"], plain(parsed.job))

    check_cases(job_files(), check, DIFFERS)


def errors_of(parsed: ParsedFile) -> str:
    """Errors as text; orch may warn of what Nomad lets pass."""
    return "; ".join(str(one) for one in parsed.diagnostics if one.severity == "error")


def plain(job: dict[str, Any] | None) -> Any:
    return json.loads(json.dumps(job))


def test_defaults_are_filled_in_as_recorded() -> None:
    def check(case: Case) -> str | None:
        return compare(case["canonical"], canonicalize(case["parsed"]))

    check_cases([case for case in job_files() if "canonical" in case], check, {})


def test_servers_keep_jobs_as_recorded() -> None:
    def check(case: Case) -> str | None:
        job = to_job(canonicalize(without_superseded(case["parsed"])))
        return compare(case["server"], job.to_json()) or (None if Job.model_validate(job.to_json()) == job else "types")

    check_cases([case for case in job_files() if "server" in case], check, {})


def without_superseded(job: dict[str, Any]) -> dict[str, Any]:
    """Nomad drops these fields, and orch translates them. Most generated files have some, so they are not listed."""
    job = plain(job)
    for block in (*(job["TaskGroups"] or ()), *filter(None, values_of(job, "LogConfig"))):
        block.update({name: None for _, name in SUCCESSORS if name in block})
    return job


def where(place: Range | dict[str, Any] | None) -> tuple[int, int] | None:
    if place is None:
        return None
    line, column, _ = place.start if isinstance(place, Range) else place["start"]
    return line, column


def compare_problems(case: Case, found: tuple[Diagnostic, ...]) -> str | None:
    """The same number of different problems must start at each position, with the messages listed for the case."""
    wanted = set()
    for one in case["expect"]["diagnostics"]:
        place = one.get("subject") or one.get("context") or (one if "start" in one else None)
        wanted.add((one["summary"], where(place)))
    got = {(one.summary, where(one.subject or one.context)) for one in found}
    if Counter(place for _, place in wanted) != Counter(place for _, place in got):
        return f"expected {wanted}, got {got}"
    return unlisted(case["id"], found)


def test_bad_files_are_refused_as_recorded() -> None:
    def check(case: Case) -> str | None:
        expected = case["expect"]
        parsed = parse_file(case["in"]["source"].encode("utf-8", "surrogateescape"))
        if isinstance(expected.get("parsed"), str):  # the job holds an infinity, which no JSON can carry
            return "infinity was accepted" if parsed.is_valid else None
        if "parsed" in expected:
            return errors_of(parsed) or compare(expected["parsed"], plain(parsed.job))
        return "the file was accepted" if parsed.is_valid else compare_problems(case, parsed.diagnostics)

    check_cases(list(cases("jobspec", "hcl_errors*.json")), check, DIFFERS)


def test_variables_reach_the_job_as_recorded() -> None:
    def check(case: Case) -> str | None:
        given, expected = case["in"], case["expect"]
        strings = given.get("files", {})
        chosen = [(name, strings[name].encode()) for name in given.get("var_files", ()) if name in strings]
        if "variables_text" in given:
            chosen.append((API_VARIABLES, given["variables_text"].encode()))
        environment = dict(one.split("=", 1) for one in given.get("env", ()) if "=" in one)
        inputs = Inputs(tuple(given.get("var_flags", ())), tuple(chosen), environment, given.get("strict", True))
        host = Host(files=Files(strings)) if given.get("allow_fs") else None
        parsed = parse_file(given["source"].encode(), inputs=inputs, host=host)
        errors = [one for one in expected.get("diagnostics", ()) if one["severity"] == "error"]
        if bool(errors) == parsed.is_valid:
            return f"expected {expected}, got {parsed.diagnostics}"
        if errors:
            return None
        kept = {key: parsed.submission[key] for key in expected["submission"]}
        meta = parsed.job["Meta"] if parsed.job is not None else None
        return compare(expected["meta"], meta) or compare(expected["submission"], kept)

    check_cases(list(cases("jobspec", "variables*.json")), check, DIFFERS)


def test_durations_in_files_are_read_as_recorded() -> None:
    def check(case: Case) -> str | None:
        expected, name = case["expect"], case["what"].rpartition(": ")[2]
        parsed = parse_file(case["in"]["source"].encode())
        if "diagnostics" in expected:
            return compare_problems(case, parsed.diagnostics)
        field = "".join(word.capitalize() for word in name.split("_"))
        found = values_of(parsed.job, field)
        return None if expected["ns"] in found else f"expected {expected['ns']}, got {found}"

    check_cases([one for one in cases("jobspec", "durations*.json") if "source" in one["in"]], check, DIFFERS)


def values_of(data: Any, name: str) -> list[Any]:
    """Everything that a job's JSON holds under a name, at any depth."""
    if isinstance(data, list):
        return [value for item in data for value in values_of(item, name)]
    if not isinstance(data, dict):
        return []
    own = [data[name]] if name in data else []
    return own + [value for item in data.values() for value in values_of(item, name)]


def test_a_stored_job_that_is_sent_again_is_the_same_job() -> None:
    def check(case: Case) -> str | None:
        first = prepare(case["parsed"])
        again = prepare(first.job.to_json())
        if not first.is_accepted:
            return None
        return compare(first.job.to_json(), again.job.to_json()) or (None if again.is_accepted else "refused")

    check_cases([case for case in job_files() if "parsed" in case], check, {})


def test_jobs_survive_being_written_as_files() -> None:
    def check(case: Case) -> str | None:
        text = to_hcl(case["server"])
        parsed = parse_file(text.encode())
        if not parsed.is_valid or parsed.job is None:
            return f"{errors_of(parsed)} in\n{text}"
        return compare(as_kept(from_api_json(case["server"])[0]), as_kept(parsed.job))

    check_cases([case for case in job_files() if "server" in case], check, {})


def as_kept(job: dict[str, Any]) -> Any:
    """The job as servers keep it; that a file's maps in `config` become lists of one map is of no interest."""
    kept = to_job(canonicalize(job)).to_json()
    for group in kept["TaskGroups"]:
        group["Volumes"] = group["Volumes"] or None
        for task in group["Tasks"] or ():
            task["Config"] = unwrapped(task["Config"])
    return kept


def unwrapped(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: unwrapped(one) for name, one in value.items()}
    if isinstance(value, list):
        items = [unwrapped(one) for one in value]
        return items[0] if len(items) == 1 and isinstance(items[0], dict) else items
    return value
