"""Variables and services in templates, compared with the output of consul-template 0.41.1 for the same data.

Each case of `recorded_data.json` is a template with its output, or with null and its error.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from orch.lang.gotemplate import TemplateError, execute, parse
from orch.model.service import ServiceRegistration
from orch.runtime.templates.data import TemplateData
from orch.runtime.templates.dependencies import Dependencies, Round
from tests.runtime.templates.support import sources
from tests.support.node import FakeServers

ITEM_COMPARISON = '{{ eq (nomadVar "v").a "x<y" }}'
"""A deliberate difference: consul-template rejects this, because its items are not strings."""
SERVICES = (
    ("i1", "web", "n1", "10.0.0.1", 80, ("a", "b")),
    ("i2", "web", "n2", "10.0.0.2", 81, ("b",)),
    ("i3", "db", "n2", "10.0.0.2", 82, ()),
)


def render(source: str, root: Path) -> str:
    servers = FakeServers()
    servers.stored["v"] = {"b": "2", "a": "x<y"}
    for number, (id, name, node, address, port, tags) in enumerate(SERVICES, 1):
        place = {"node_id": node, "address": address, "port": port, "datacenter": "dc1", "tags": tags}
        one = ServiceRegistration(id=id, service_name=name, job_id="j", alloc_id=f"al{number}", **place)
        servers.register_services([one])
    data = TemplateData(sources(root, servers, A="b"), Dependencies(Round()))
    functions = data.functions()
    try:
        return execute(parse(source, functions), functions)
    except TemplateError as error:
        raise TemplateError(data.redacted(str(error))) from None


def answer(source: str, root: Path) -> list[str | None]:
    try:
        return [source, render(source, root)]
    except TemplateError as error:
        return [source, None, str(error)]


def test_data_reads_as_in_consul_template(tmp_path: Path) -> None:
    cases = json.loads((Path(__file__).parent / "recorded_data.json").read_text("utf-8"))
    cases = [case for case in cases if case[0] != ITEM_COMPARISON]
    assert [_without_reason(answer(source, tmp_path)) for source, *_ in cases] == list(map(_without_reason, cases))


def _without_reason(result: list[str | None]) -> list[str | None]:
    """A function must fail where the recording fails, but says why in orch's words."""
    reason = re.compile(r"(error calling (?:nomad\w+|mustEnv): ).+")
    return [*result[:2], *(reason.sub(r"\1", text or "") for text in result[2:])]


def test_an_item_works_as_a_string(tmp_path: Path) -> None:
    assert render(ITEM_COMPARISON, tmp_path) == "true"
    source = (
        '{{ with nomadVar "v" }}{{ .a | toUpper }} {{ len .a }} {{ .b | parseInt }} {{ .z | sprig_default 5 }}{{ end }}'
    )
    assert render(source, tmp_path) == "X<Y 3 2 5"


@pytest.mark.parametrize(
    "action",
    [".a | parseInt", ".a | toUpper | parseBool", ".a | toUpper | sprig_fail", ".a | toUpper | file",
     '.a | toUpper | printf "(%s" | regexMatch "" | parseJSON', 'regexMatch (.a | toUpper | printf "(%s") ""',
     '.a | toUpper | printf "a: *%s" | parseYAML', "range .a | toUpper }}{{ end", ".a | toUpper | nomadService"],
)  # fmt: skip
def test_errors_do_not_show_secrets_even_after_a_transformation(tmp_path: Path, action: str) -> None:
    with pytest.raises(TemplateError, match=r"template: :1:\d+: executing") as failed:
        render(f'{{{{ with nomadVar "v" }}}}{{{{ {action} }}}}{{{{ end }}}}', tmp_path)
    assert "<y" not in str(failed.value).lower()


def test_errors_keep_their_reason_while_no_secret_was_read(tmp_path: Path) -> None:
    with pytest.raises(TemplateError, match='parsing "x": invalid syntax'):
        render('{{ "x" | parseInt }}', tmp_path)


@pytest.mark.parametrize(
    "call",
    ['plugin "id"', 'writeToFile "x" "" "" "0644" "x"', 'sprig_env "PATH"', 'sprig_expandenv "$PATH"',
     'sprig_getHostByName "localhost"', 'file "/etc/passwd"', 'mustEnv "HOST_ONLY"'],
)  # fmt: skip
def test_functions_cannot_reach_the_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str) -> None:
    monkeypatch.setenv("HOST_ONLY", "secret")
    with pytest.raises(TemplateError, match=r"orch does not support this function|not defined|No such file|is empty"):
        render(f"{{{{ {call} }}}}", tmp_path)
