"""Job files that are wrong: every mistake in one run, each with its place and a way out."""

from __future__ import annotations

import json

import pytest

from orch.model.errors import JobFileError, Problem
from orch.spec.hints import word_hint
from orch.spec.load import load
from orch.spec.parse_file import parse_file

TASK = """
job "x" {
  group "g" {
    task "t" {
      driver = "exec"
      %s
    }
  }
}
"""


def problems(text: str, **variables: object) -> tuple[Problem, ...]:
    with pytest.raises(JobFileError) as caught:
        load(text, "shop.hcl", variables)
    return caught.value.problems


def test_all_mistakes_of_a_file_are_told_at_once_with_their_places() -> None:
    text = """job "shop" {
  priority = "high"
  colour   = "red"

  group "web" {
    count = 1.5

    task "server" {
      driver = "docker"
      resources {
        memory_mx = 100
      }
    }
  }
}
"""
    found = problems(text)
    assert [(one.line, one.column) for one in found] == [(2, 15), (3, 3), (6, 13), (11, 9)]
    assert {one.file for one in found} == {"shop.hcl"}
    assert 'Did you mean "memory_max"?' in found[3].message


def test_wrong_values_are_told_beside_wrong_names_and_nothing_that_only_follows() -> None:
    text = """job "shop" {
  priority = 5000
  group "web" {
    cuont = -1
    task "server" {
      drvier = "docker"
      resources {
        cpu = -5
      }
    }
  }
}
"""
    found = problems(text)
    assert [(one.line, one.column) for one in found] == [(2, 14), (4, 5), (6, 7), (8, 15)]
    assert not [one for one in found if "the task has no driver" in one.message]


def test_a_problem_shows_its_line_and_what_is_wrong_there() -> None:
    assert str(problems(TASK % 'kill_timeout = "soon"')[0]) == (
        'shop.hcl:6:23: Wrong duration: "soon" is not a duration such as "90s" or "1h30m"\n'
        '  6 |       kill_timeout = "soon"\n'
        "    |                       ^^^^\n"
        '  Durations are written like "30s", "5m" or "1h30m".'
    )


def test_tabs_and_letters_beyond_ascii_keep_the_carets_in_place() -> None:
    line, carets = problems("\tnäme = 'x'\n")[0].excerpt
    assert line.index("'") == carets.index("^")


def test_a_missing_quote_is_told_once() -> None:
    found = problems(TASK % 'user = "nobody\n      kill_timeout = 5')
    assert {(one.line, one.column) for one in found} == {(6, 21)}


def test_odd_characters_of_a_line_are_told_once() -> None:
    assert ["has no meaning" in one.message for one in problems(TASK % "user = $$$?")].count(True) == 1


def test_a_header_that_is_not_a_list_is_an_error() -> None:
    found = problems(TASK % 'service {\n name = "a"\n check {\n header {\n Accept = "json"\n}\n}\n}')
    assert 'A list is written `["json"]`.' in [one.hint for one in found]


def test_what_a_file_holds_cannot_steer_the_terminal() -> None:
    found = problems(TASK % 'kill_timeout = "\x1b[2Jsoon"')
    assert "\x1b" not in "".join(map(str, found))
    assert "\ufffd[2Jsoon" in found[0].source_line


def test_a_variable_that_is_not_there_is_told_with_those_that_are() -> None:
    text = 'variable "image" {\n  default = "x"\n}\n' + TASK % "config {\n  image = var.imag\n}"
    assert problems(text)[0].hint == (
        'No variable "imag" is declared: `variable "imag" {}` at the top of the file does that. Did you mean "image"?'
    )
    assert "-var 'image=...'" in problems('variable "image" {}\n' + TASK % "")[0].hint


def test_a_value_for_a_variable_that_is_not_there_is_answered_with_the_right_name() -> None:
    (found,) = problems('variable "count" {\n  default = 1\n}\n' + TASK % "", cuont=2)
    assert found.hint == 'Did you mean "count"?'


def test_what_is_wrong_with_the_job_itself_has_a_place_too() -> None:
    found = problems(
        TASK.replace('driver = "exec"', "") % 'leader = true\nservice {\nname = "a b"\nprovider = "nomad"\n}'
    )
    assert [(one.path, one.line) for one in found] == [
        ("TaskGroups[0].Tasks[0].Driver", 4),
        ("TaskGroups[0].Tasks[0].Services[0].Name", 8),
    ]


def test_words_of_other_systems_are_answered_with_ours() -> None:
    assert "`count`" in problems('job "x" {\n  group "g" {\n    replicas = 3\n  }\n}')[0].hint


def test_what_exists_is_listed_where_no_name_is_near() -> None:
    found = problems(TASK % "logs {\n  colourful = true\n}\nconfig {\n  anything = 1\n}")
    assert [one.hint for one in found] == ["Allowed in `logs`: max_files, max_file_size, enabled, disabled."]


def test_a_wrong_word_gets_a_hint_unless_the_message_lists_the_right_words() -> None:
    text = """job "shop" {
  update {
    health_check = "chekcs"
  }
  group "web" {
    restart {
      mode = "forever"
    }
    network {
      port "http" {}
      port "http" {}
    }
    task "server" {
      driver = "docker"
    }
  }
}
"""
    found = [(one.line, one.column, one.hint) for one in problems(text)]
    assert found == [(3, 20, 'Did you mean "checks"?'), (7, 14, ""), (11, 7, "")]


def test_drivers_are_doubted_that_look_mistyped() -> None:
    parsed = parse_file((TASK % "").replace("exec", "dokcer").encode())
    assert [one.message for one in parsed.problems] == ['Only a plugin could know "dokcer". Did you mean "docker"?']


def test_variables_are_filled_in() -> None:
    text = 'variable "driver" {\n  type = string\n}\n' + TASK.replace('"exec"', "var.driver") % ""
    assert load(text, variables={"driver": "docker"}).task_groups[0].tasks[0].driver == "docker"
    assert len(problems(text)) == 1


def test_the_json_of_the_api_is_a_job_file_too() -> None:
    job = load(TASK % "leader = true")
    assert load(json.dumps(job.to_json())) == job


@pytest.mark.parametrize("depth", [90, 110, 900, 50_000])
def test_nested_values_are_read_or_refused(depth: int) -> None:
    inner = '{"a":' * depth + "1" + "}" * depth
    text = (
        '{"Job": {"ID": "x", "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec", "Config": %s}]}]}}'
    )
    if depth < 100:
        assert load(text % inner).id == "x"
    else:
        assert "levels deep" in problems(text % inner)[0].message


def test_a_file_of_garbage_has_a_bounded_answer() -> None:
    assert 1 <= len(problems("job {\n" + "a = ]\n" * 5000)) <= 200
    assert all(len(str(one)) < 1000 for one in problems("\0{" * 100_000))


def test_the_hint_lists_the_words_that_a_message_leaves_out() -> None:
    assert word_hint("TaskGroups[0].RestartPolicy.Mode", "forever", "wrong mode") == "Allowed are fail, delay."
