"""The reference is complete: every job field, driver key and environment variable is explained."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

from orch.sdk.client.base import tls_of
from scripts.docs.generate import job_page
from tests.support.paths import ROOT

PAGE = ROOT / "docs/reference/environment.md"
OWN_NAME = re.compile(r"(?:ORCH|NOMAD)_\w+")
TASK_SOURCES = (
    "model/spec/tasks/task_env.py",
    "model/spec/intake/gangs.py",
    "task/environment.py",
    "task/processes/member.py",
    "node/gpu/reserve.py",
)
"""Modules in which every string of the form `UPPER_CASE` is the name of a task's variable."""
INTERNAL = {
    "ORCH_USER_HOME",
    "ORCH_OWNER_SECRET_FILE",
    "ORCH_ZYGOTE_ROLE",
    "ORCH_AGENT_HANDOVER",
    "ORCH_DEDICATED",
    "ORCH_TERMINAL",
    "ORCH_SSH_KNOWN_HOSTS",
    "ORCH_IMPORT_ACCOUNT",
    "ORCH_IMPORT_KEY_ID",
    "ORCH_IMPORT_SECRET_KEY",
    "ORCH_IMPORT_TOKEN",
    "NOMAD_PLUGIN_MAGIC_COOKIE",
    "ORCH_RELEASE_ID",
    "NOMAD_envoy_version",
}
"""orch passes these to its own helper processes or plugins, or replaces them in an image's name."""


def test_every_job_field_and_driver_key_has_a_meaning() -> None:
    rows = re.findall(r"^\| `(.+?)` \| .+? \| (.*) \|$", job_page(), re.MULTILINE)
    assert len(rows) > 500
    unexplained = [name for name, text in rows if re.match(r"\s*($|Default: |One of |Limited by )", text)]
    assert not unexplained, "add the text to the field's `about(...)`, or a string to the key's `Annotated[...]`"


def names_in(source: str, *, is_task_source: bool) -> Iterator[str]:
    """The variables that a module names. A name that ends in `_` is the start of an f-string or of a concatenation."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Constant(str(text)) if OWN_NAME.fullmatch(text):
                yield text
            case ast.Constant(bytes(data)) if OWN_NAME.fullmatch(data.decode("latin-1")):
                yield data.decode()
            case ast.Constant(str(text)) if is_task_source and re.fullmatch(r"[A-Z]+(_[A-Z]+)+", text):
                yield text
            case ast.Call(ast.Name("variable") | ast.Attribute(attr="variable"), [*_, ast.Constant(str(text))]):
                if text.isupper():
                    yield f"ORCH_{text}"


def used_names() -> set[str]:
    package, names = ROOT / "orch", set()
    for path in package.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        is_task_source = path.relative_to(package).as_posix() in TASK_SOURCES
        if is_task_source or re.search(r'"(ORCH|NOMAD)_|variable\((\w+, )?"', source):
            names.update(names_in(source, is_task_source=is_task_source))
    return names


class Recorder(dict):
    """An empty environment that keeps the names that were asked for."""

    def get(self, name):
        self[name] = None


def test_the_environment_page_lists_exactly_the_variables_of_the_code() -> None:
    asked = Recorder()
    tls_of(asked)
    used = used_names() | {name for name in asked if name.startswith("ORCH_")}
    listed = set(re.findall(r"`([A-Z]\w*)(?:<\w+>\w*)*`", PAGE.read_text(encoding="utf-8")))
    stems = {name.rstrip("_") for name in listed}
    used_stems = {name.rstrip("_") for name in used}
    assert not sorted(used_stems - stems - INTERNAL), f"describe these variables in {PAGE.name}"
    stale = {name for name in stems - used_stems if name.startswith("ORCH_")}
    assert not stale, "the code no longer has these variables"
    assert used >= INTERNAL
