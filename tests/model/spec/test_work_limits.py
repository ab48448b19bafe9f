"""Limits on the work that a job causes for the leader and the schedulers, and on its ID."""

from __future__ import annotations

from typing import Any

import pytest

from orch.core.scheduling.feasibility.constraint import check
from orch.model.jobs.constraint import Constraint
from orch.model.jobs.job import Job
from orch.model.lang import cron, gotemplate
from orch.model.lang.gotemplate import values
from orch.model.lang.gotemplate.functions import FUNCTIONS
from orch.model.lang.gotemplate.sprig import SPRIG
from orch.model.spec.diffs import tree
from orch.model.spec.diffs.diff import job_diff
from orch.model.spec.files.parse_api import parse_api
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ServerSettings
from tests.support.secured import job_of, shell_task


def error_of(settings: ServerSettings | None = None, **fields: Any) -> str:
    return prepare({**job_of("j", shell_task("true"), Type="batch"), **fields}, settings).error


def rule(operand: str, right: str, left: str = "${node.unique.name}") -> dict[str, str]:
    return {"LTarget": left, "Operand": operand, "RTarget": right}


def test_a_long_schedule_needs_the_server_option() -> None:
    periodic = {"Enabled": True, "Specs": [f"{at % 60} {at // 60} 30 2 *" for at in range(1000)]}
    assert "job_max_cron_length is 4096" in error_of(Periodic=periodic)
    assert not error_of(ServerSettings(job_max_cron_length=20_000), Periodic=periodic)


@pytest.mark.parametrize("text", ["0 0 30 2 *", "0 0 31W 2,4 *", "9-3 0 * * *"])
def test_a_schedule_that_never_matches_is_not_searched_year_by_year(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    months, look_up = [], cron._month
    monkeypatch.setattr(cron, "_month", lambda *month: months.append(month) or look_up(*month))
    assert cron.parse_cron(text).next_after(1_800_000_000, cron.time_zone("")) is None
    assert len(months) <= 3


@pytest.mark.parametrize(
    "fields",
    [
        {"Constraints": [rule("regexp", r"\pL{400}")]},
        {"Constraints": [rule("regexp", "(a|b)*a[ab]{900}c", "ab" * 10_000)]},
        {"Affinities": [{**rule("set_contains", "a," * 2_000_000), "Weight": 1}]},
        {"Constraints": [rule("version", f"!= {at}" + ", > 0" * 800) for at in range(30)]},
        {"Datacenters": ["*a" * 500_000]},
    ],
)
def test_expensive_placement_rules_are_rejected(fields: dict[str, Any]) -> None:
    assert "job_max_placement_steps" in error_of(**fields)


def test_many_ordinary_rules_are_accepted_and_the_option_allows_more() -> None:
    rules = [rule("!=", f"host-{at}") for at in range(2000)] + [rule("regexp", r"^[\pL\d-]{1,20}$")]
    assert not error_of(Constraints=rules)
    assert not error_of(ServerSettings(job_max_placement_steps=10**6), Constraints=[rule("regexp", r"\pL{100}")])


@pytest.mark.parametrize("job_id", ["..", ".", "x" * 9000, "é" * 1400], ids=len)
def test_an_id_that_no_url_can_carry_is_rejected(job_id: str) -> None:
    assert "URL" in error_of(ID=job_id)


def test_a_diff_of_many_constraints_makes_few_comparisons(monkeypatch: pytest.MonkeyPatch) -> None:
    def version(numbers: range) -> Job:
        return prepare(job_of("j", shell_task("true"), Constraints=[rule("!=", f"n{at}") for at in numbers])).job

    old, new, compared = version(range(300)), version(range(450, 150, -1)), []
    equal, less = Constraint.__eq__, tree._is_less
    monkeypatch.setattr(Constraint, "__eq__", lambda *pair: compared.append(1) or equal(*pair))
    monkeypatch.setattr(tree, "_is_less", lambda *pair: compared.append(1) or less(*pair))
    assert len(job_diff(old, new, contextual=False).objects) == 302
    assert len(compared) < 3000


@pytest.mark.parametrize("call", ["sprig_uniq .", "sprig_has . .", "sprig_without . .", "containsAll . ."])
def test_a_template_function_that_compares_all_pairs_has_a_budget(call: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(values, "MAX_COMPARISONS", 100)
    known = {**FUNCTIONS, **SPRIG}
    template = gotemplate.parse(f"{{{{ {call} }}}}", known)
    assert gotemplate.execute(template, known, list("abc"))
    with pytest.raises(gotemplate.TemplateError, match="more than 100 pairs"):
        gotemplate.execute(template, known, list(range(20)))  # some have a linear path for strings


def test_numbers_of_any_length_are_read_or_rejected() -> None:
    """With backtracking, the first comparison takes hours."""
    assert check("<", "1" * 10**6 + "x", "2")
    assert parse_api('job "j" {\n meta {\n k = log(1e400, 10) > 1\n }\n}').job is not None
