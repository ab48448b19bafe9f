"""Flag parsing in the style of Go programs."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch.cli.failure import Failure
from orch.cli.flags import Flag, Parsed, from_first, never, parse

KNOWN = (Flag("short", ""), Flag("diff", "", True), Flag("n", "", 0), Flag("t", "", ""), Flag("var", "", ()))


def read(*words: str, forwards: bool = False) -> Parsed:
    return parse(KNOWN, words, forwards=from_first if forwards else never)


def test_single_and_double_dash_flags_are_equivalent() -> None:
    assert read("-short", "-n", "3").flags == read("--short", "--n=3").flags


def test_a_boolean_flag_takes_a_value_only_after_an_equals_sign() -> None:
    found = read("-short", "false", "-diff=false")
    assert found.flags["short"] is True
    assert found.flags["diff"] is False
    assert found.arguments == ("false",)


def test_a_repeated_flag_collects_its_values() -> None:
    assert read("-var", "a=1", "-var=b=2").flags["var"] == ("a=1", "b=2")


def test_after_an_argument_only_known_flags_are_parsed_as_flags() -> None:
    found = read("web", "-short", "-1")
    assert found.flags["short"] is True
    assert found.arguments == ("web", "-1")


def test_forwarded_arguments_are_not_parsed() -> None:
    assert read("-short", "alloc", "ls", "-short", "--", "x", forwards=True).arguments == (
        "alloc", "ls", "-short", "--", "x",
    )  # fmt: skip


def test_two_dashes_end_the_flags() -> None:
    assert read("--", "-short").arguments == ("-short",)


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (("-shrt",), "did you mean -short?"),
        (("-n",), "the flag -n needs a value"),
        (("-n", "many"), "expected an integer"),
        (("-short=maybe",), "use true or false"),
    ],
)
def test_invalid_flags_are_reported(words: tuple[str, ...], says: str) -> None:
    with pytest.raises(Failure, match=says.replace("?", r"\?")):
        read(*words)


FUZZ = settings(derandomize=True, max_examples=200, deadline=None)
PIECES = st.sampled_from(["-", "--", "=", "short", "diff", "n", "t", "var", "h", "true", "0", "0x1f", " ", "é", "\0"])
TEXT = st.lists(PIECES, max_size=4).map("".join) | st.text(max_size=5)


@FUZZ
@given(st.lists(TEXT, max_size=6), st.booleans())
def test_any_command_line_parses_or_fails_cleanly(words: list[str], forwards: bool) -> None:
    try:
        found = read(*words, forwards=forwards)
    except Failure:
        return
    assert all(type(found.flags[flag.name]) is type(flag.default) for flag in KNOWN)
    remaining = iter(words)
    assert all(argument in remaining for argument in found.arguments), "arguments keep their text and order"


@FUZZ
@given(st.lists(st.tuples(TEXT, st.sampled_from(["-", "--"]), st.booleans()), max_size=3), st.lists(TEXT, max_size=3))
def test_any_value_round_trips_in_every_flag_syntax(values: list[tuple[str, str, bool]], arguments: list[str]) -> None:
    words: list[str] = []
    for value, dashes, is_joined in values:
        words += [f"{dashes}var={value}"] if is_joined else [f"{dashes}var", value]
    found = read(*words, "--", *arguments)
    assert (found.flags["var"], found.arguments) == (tuple(value for value, _, _ in values), tuple(arguments))
