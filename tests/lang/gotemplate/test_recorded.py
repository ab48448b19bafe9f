"""Templates whose results were recorded from consul-template 0.41.1, with which Nomad fills in the files of its tasks.

Each case of `recorded.json` is a template with what it makes, or with null and how it is refused.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from orch.lang.gotemplate import Functions, TemplateError, execute, parse
from orch.lang.gotemplate.functions import FUNCTIONS
from orch.lang.gotemplate.functions.scratch import new_scratch
from orch.lang.gotemplate.quoting import to_bytes
from orch.lang.gotemplate.sprig import SPRIG

CASES: dict[str, list[list[Any]]] = json.loads((Path(__file__).parent / "recorded.json").read_text("utf-8"))
OWN_WORDS = re.compile(
    r"(error calling (?:add|subtract|multiply|divide|modulo|minimum|maximum|explode|explodeMap|loop|indent|timestamp"
    r"|byTag|byMeta): ).+"
)
"""These functions are consul-template's own. Their errors must occur at the same place, but are in orch's words."""


def answer(source: str, functions: Functions) -> tuple[str | None, str]:
    """What a template makes, and how it is refused."""
    step = "parse"
    try:
        template = parse(source, functions)
        step = "execute"
        return to_bytes(execute(template, functions)).decode(errors="replace"), ""
    except TemplateError as error:
        return None, f"{step}: {error}"


@pytest.mark.parametrize("group", CASES)
def test_templates_give_what_consul_template_gives(group: str) -> None:
    functions = {**FUNCTIONS, **SPRIG, "scratch": new_scratch()}
    wrong = {}
    for source, text, *reason in CASES[group]:
        want = (text, "".join(reason))
        got = answer(source, functions)
        if (got[0], OWN_WORDS.sub(r"\1", got[1])) != (want[0], OWN_WORDS.sub(r"\1", want[1])):
            wrong[source] = (got, want)
    assert wrong == {}


def test_every_function_is_in_a_recorded_template() -> None:
    chance = {"sprig_ago", "sprig_bcrypt", "sprig_encryptAES", "sprig_htpasswd", "sprig_randInt", "sprig_shuffle"}
    quiet = {"spew_dump", "spew_printf", "timestamp"}
    used = " ".join(source for cases in CASES.values() for source, *_ in cases)
    assert {name for name in FUNCTIONS.keys() | SPRIG.keys() if name not in used} <= chance | quiet
