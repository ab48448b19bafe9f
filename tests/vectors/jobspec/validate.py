"""Registering a job: what the cluster adds to it, and everything that it finds wrong."""

from __future__ import annotations

import json
from functools import partial
from typing import Any, Final

from orch.model.spec.intake.prepare import PreparedJob, prepare
from tests.support.vectors import Case, cases, check_cases, documents
from tests.vectors.jobspec.shared import compare, server, with_settings
from tests.vectors.jobspec.wording import compare_messages

WARNED: Final = (404, 405, 509, 590, 591, 592, 620, 788)
IN_MESH: Final = {f"val-{number}" for number in (
    548, 550, 552, 555, 556, 558, 559, 560, 561, 563, 564, 565, 566, 568, 569, 571, 572, 574, 575,
)}  # fmt: skip
"""Jobs with a Consul gateway or a transparent proxy, which orch rejects whatever their settings are."""
CONTROL: Final = "a name with a control character is refused: it would steer terminals and spoil logs"
DIFFERS: Final[dict[str, str]] = {
    **dict.fromkeys(("val-013", "name-job_name-28", "name-group-27", "name-task-27"), CONTROL),
    **dict.fromkeys(("val-058", "val-653"), "orch says that it does not support the feature, and names no licence"),
    **dict.fromkeys(("val-399", "val-586", "val-621", "val-623"), "NUMA and further Consul clusters work in orch"),
    **{f"val-{number}": "a field without an effect gives a warning" for number in WARNED},
    **{
        f"name-consul_cluster-{number:02}": "further Consul clusters work in orch"
        for number in (2, 5, 6, 7, 11, 12, 14, 18, 22, 24, 26, 29, 31, 34, 35, 36, 38, 40, 41, 42, 43)
    },
    "val-346": "a negative port is rejected",
    **{f"val-{number}": "the fields that `disconnect` has replaced are translated" for number in range(146, 154)},
    **dict.fromkeys(("val-378", "val-510", "val-511"), "a service with an unknown port label is rejected"),
    "val-652": "a name that refers to nothing gives a warning",
    "val-699": "Vault policies without a role are rejected: the token would have other policies",
    **dict.fromkeys(("val-735", "val-736", "val-762"), "a volume or a mount that Nomad drops is rejected"),
}

VALIDATE = "validate*.json"
NAMES = "names*.json"


def answers(prepared: PreparedJob) -> dict[str, str]:
    said = {"error": prepared.error, "warnings": prepared.warnings}
    return {key: text for key, text in said.items() if text}


def test_jobs_are_accepted_and_refused_as_recorded() -> None:
    for document in documents("jobspec", VALIDATE):
        check_cases(document["cases"], partial(check_job, document), DIFFERS)


def check_job(document: dict[str, Any], case: Case) -> str | None:
    given, expected = case["in"], case["expect"]
    job = with_settings(document["bases"][given["base"]], given["set"])
    prepared = prepare(job, server(given.get("server")))
    if case["id"] in IN_MESH:
        return None if "which orch does not support" in prepared.error else f"not rejected: {prepared.error}"
    if "panic" in expected or "decode_error" in expected:
        return "a job that cannot be read was accepted" if prepared.is_accepted else None
    wanted = {key: expected[key] for key in ("error", "warnings") if key in expected}
    found = answers(prepared) | {"errors": [str(fault) for fault in prepared.faults]}
    if difference := compare_messages(case["id"], wanted | {"errors": expected.get("errors", [])}, found):
        return difference
    if "job_changes" not in expected:
        return None
    return compare(_changed(document, given["base"], expected["job_changes"]), prepared.job.to_json())


def test_every_problem_names_its_field() -> None:
    for document in documents("jobspec", VALIDATE):
        for case in document["cases"]:
            job = with_settings(document["bases"][case["in"]["base"]], case["in"]["set"])
            for problem in prepare(job, server(case["in"].get("server"))).problems:
                assert problem.path, f"{case['id']}: {problem.message}"


def _changed(document: dict[str, Any], base: str, changes: dict[str, Any]) -> Any:
    in_order = dict(sorted(changes.items(), key=lambda item: item[0].count(".")))
    return with_settings(document["accepted_bases"][base]["job"], in_order, absent="$absent")


def test_names_are_allowed_as_recorded() -> None:
    for document in documents("jobspec", NAMES):
        chosen = [case for case in document["cases"] if "ok" in case["expect"]]
        check_cases(chosen, partial(check_name, document), DIFFERS)


def check_name(document: dict[str, Any], case: Case) -> str | None:
    expected, kind = case["expect"], case["what"]
    name = json.dumps(case["in"]["name"])[1:-1]
    settings = json.loads(json.dumps(document["kinds"][kind]).replace("@", name))
    prepared = prepare(with_settings(document["base"], settings), server({"vault": kind == "vault_cluster"}))
    return compare_messages(case["id"], {key: expected[key] for key in expected if key != "ok"}, answers(prepared)) or (
        None if prepared.is_accepted == expected["ok"] else f"expected accepted: {expected['ok']}"
    )


def test_names_are_cleaned_as_recorded() -> None:
    from orch.model.spec.names import for_environment

    def check(case: Case) -> str | None:
        name = case["in"]["name"]
        return compare({"env_var": case["expect"]["env_var"]}, {"env_var": for_environment(name)})

    check_cases([case for case in cases("jobspec", NAMES) if "env_var" in case["expect"]], check, DIFFERS)
