"""Regular expressions behave as in Go, and the validator accepts exactly what the scheduler runs."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.lang import regexp
from orch.lang.regexp import BadPattern, Pattern, TooExpensive
from orch.spec.validate.syntax import check_regexp, check_version


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("(a", "missing closing ): `(a`"),
        ("a)", "unexpected ): `a)`"),
        ("[a", "missing closing ]: `[a`"),
        ("*a", "missing argument to repetition operator: `*`"),
        ("a**", "invalid nested repetition operator: `**`"),
        ("a{1001}", "invalid repeat count: `{1001}`"),
        ("[b-a]", "invalid character class range: `b-a`"),
        ("a\\", "trailing backslash at end of expression: ``"),
        (r"(l)\1", "invalid escape sequence: `\\1`"),
        (r"\C", "invalid escape sequence: `\\C`"),
        ("(?=a)", "invalid or unsupported Perl syntax: `(?=`"),
    ],
)
def test_invalid_patterns_get_gos_message(pattern: str, message: str) -> None:
    assert check_regexp(pattern) == f"error parsing regexp: {message}"


@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        (r"^[\w-.]+$", "linux-6.1", "a b"),
        (r"\p{Han}", "漢", "a"),
        (r"^[\pL]$", "é", "1"),
        ("(?i:L)in", "lin", "lIN"),
        (r"^\Qa.\C\E$", "a.\\C", "ax\\C"),
        ("(?m)^b$", "a\nb\nc", "abc"),
        ("^b$", "b", "b\n"),
        ("^(a+)+$", "aa", "a" * 200 + "b"),
    ],
)
def test_valid_patterns_validate_and_match(pattern: str, matching: str, other: str) -> None:
    assert check_regexp(pattern) == ""
    assert Pattern(pattern).search(matching)
    assert not Pattern(pattern).search(other)


def test_replacements_follow_gos_rules() -> None:
    assert Pattern(r"(?P<first>\w)(\w*)").replace_all("hello world", "$2${first}ay$$$9") == "ellohay$ orldway$"
    assert Pattern("a*").replace_all("baaéc", "-") == "-b-é-c-"
    assert Pattern("^a").replace_all("aaa", "-") == "-aa"
    assert list(Pattern("b+").spans("ébb\udcffb")) == [(1, 3), (4, 5)]


def test_quadratic_and_huge_searches_are_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(regexp, "MAX_SECONDS", 0.05)
    with pytest.raises(TooExpensive):
        Pattern("a[^b]*b|a").replace_all("a" * 200_000, "x")
    with pytest.raises(TooExpensive):
        Pattern("[ab]{1000}c" * 20).search("a" * 1_000_000)


@given(st.text(r"abé()[]{}*+?|\^$.,-12pPxQEC:<>iB", max_size=14), st.text("abé\udcff", max_size=5))
def test_any_pattern_is_run_or_rejected(pattern: str, text: str) -> None:
    with contextlib.suppress(BadPattern):
        assert Pattern(pattern).replace_all(text, "$0") == text


def test_version_constraints_are_validated_by_the_schedulers_parser() -> None:
    assert check_version(">= 1.2, < 2-beta", is_semver=False) == ""
    assert check_version(">= 1.2, ~> 2", is_semver=True) == 'cannot read " ~> 2"'
    assert check_version("1.2?", is_semver=False) == 'cannot read "1.2?"'
