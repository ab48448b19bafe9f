"""Regular expressions work on the oldest supported interpreter."""

import re
from pathlib import Path

import orch

TOKEN = re.compile(r"\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\(\?>|\(|\)(?:[*+?]|\{[\d,]+\})\+|\)")


def has_plain_possessive_group(line):
    groups = []
    for token in TOKEN.findall(line):
        if token.startswith("("):
            groups.append(token)
        elif token.startswith(")") and groups and groups.pop() == "(" and token != ")":
            return True
    return False


def test_only_atomic_groups_have_a_possessive_quantifier():
    """Python 3.11.2, which Debian 12 has, keeps a part of a failed repetition of other groups. Write `(?>...)*+`."""
    assert has_plain_possessive_group(r"a(?:[(]b)*+") and not has_plain_possessive_group(r"a(?>[(]b)*+")
    for path in Path(orch.__file__).parent.rglob("*.py"):
        lines = [line for line in path.read_text(encoding="utf-8").splitlines() if re.search(r"""\br[f]?["']""", line)]
        assert not list(filter(has_plain_possessive_group, lines)), path
