"""Common typos get a suggestion of what was meant."""

from __future__ import annotations

import pytest

from orch.model.spec.files.parse_file import parse_file
from tests.model.spec.samples import TASK, problems


@pytest.mark.parametrize(
    ("slip", "hint"),
    [
        ("config {\nimage = nginx:1.27\n}", 'A string needs quotes: `image = "nginx:1.27"`.'),
        ('user "root"', 'A value is set with an equals sign: `user = "root"`.'),
        ("leader { true }", "A value is set with an equals sign: `leader = true`."),
        ('service = {\ncheck "x" {}\n}', "A block has no equals sign: `service {` instead of `service = {`."),
        ("cpu = 100", "`cpu` belongs in `resources`, not in `task`."),
        ("network {}", "`network` belongs in `group`, not in `task`."),
        ('kill_timeout = "5 minutes"', 'Durations are written like "30s", "5m" or "1h30m".'),
        ('resources {\nmemory = "512MB"\n}', "Numbers have no unit here: memory and disk are in MiB, CPU in MHz."),
        ('template {\nchange_script {\ncommand = "x"\nargs = "-v"\n}\n}', 'A list is written `["-v"]`.'),
        ('config {\nimage = "x"\n', "The brace in line 9 is not aligned with `config` in line 6: one may be missing."),
        ("}", "There is one closing brace too many, here or above."),
    ],
)
def test_typos_get_a_suggestion(slip: str, hint: str) -> None:
    found = problems(TASK % slip)
    assert hint in [one.hint for one in found]


def test_an_unquoted_word_is_a_warning_and_a_number_without_a_unit_an_error() -> None:
    parsed = parse_file(TASK.replace('"exec"', "exec").encode() % b'kill_timeout = 30\nuser = "${HOME}"')
    assert [(one.is_warning, one.line, one.message) for one in parsed.problems] == [
        (True, 5, 'Without quotes, this is a name that the node fills in: "${exec}". For the text write "exec".'),
        (False, 6, 'Wrong duration: without a unit, 30 is that many nanoseconds; for seconds write "30s"'),
    ]
