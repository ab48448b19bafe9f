"""Go's template language: what each construct gives, and how errors read."""

from __future__ import annotations

from importlib import import_module

import pytest

from orch.lang.gotemplate import TemplateError, execute, parse
from orch.lang.gotemplate.functions import FUNCTIONS
from orch.lang.gotemplate.sprig import SPRIG

DATA = {"name": "web", "ports": [80, 443], "tags": {"b": "2", "a": "1"}, "none": None, "deep": {"er": {"x": 1.5}}}
KNOWN = {**FUNCTIONS, **SPRIG}


def render(source: str, *, strict: bool = False, **marks: str) -> str:
    return execute(parse(source, KNOWN, **marks), KNOWN, DATA, strict=strict)


RESULTS = {
    "plain": ("a {{ .name }} b", "a web b"),
    "trim": ("a  {{- .name -}}  b", "awebb"),
    "comment": ("a{{/* no */}}b {{- /* no */ -}} c", "abc"),
    "if": ("{{ if .none }}1{{ else if .name }}2{{ else }}3{{ end }}", "2"),
    "range list": ("{{ range $i, $p := .ports }}{{ $i }}={{ $p }};{{ end }}", "0=80;1=443;"),
    "range map": ("{{ range $k, $v := .tags }}{{ $k }}{{ $v }}{{ end }}", "a1b2"),
    "range else": ("{{ range .none }}x{{ else }}empty{{ end }}", "empty"),
    "break": ("{{ range loop 9 }}{{ if eq . 2 }}{{ break }}{{ end }}{{ . }}{{ end }}", "01"),
    "continue": ("{{ range loop 3 }}{{ if eq . 1 }}{{ continue }}{{ end }}{{ . }}{{ end }}", "02"),
    "with": ("{{ with .deep.er }}{{ .x }}{{ end }}{{ with .none }}y{{ else }}n{{ end }}", "1.5n"),
    "root": ("{{ range .ports }}{{ $.name }}{{ end }}", "webweb"),
    "variable": ("{{ $x := 1 }}{{ range loop 3 }}{{ $x = add $x . }}{{ end }}{{ $x }}", "4"),
    "define": ('{{ define "t" }}<{{ . }}>{{ end }}{{ template "t" .name }}', "<web>"),
    "block": ('{{ block "b" .name }}[{{ . }}]{{ end }}', "[web]"),
    "pipe": ('{{ .name | toUpper | printf "%s!" }}', "WEB!"),
    "parentheses": ("{{ (index .tags `a`) }}{{ (.deep).er.x }}", "11.5"),
    "and or not": ("{{ and 1 0 }}{{ or 0 2 }}{{ not 0 }}", "02true"),
    "compare": ("{{ eq 1 2 1 }}{{ lt 1 2 }}{{ ge `b` `a` }}{{ ne .name `x` }}", "truetruetruetrue"),
    "missing key": ("{{ .nothing }}", "<no value>"),
    "printf": ('{{ printf "%05d %-4s| %q %.2f %x %%" 42 "ab" "x" 3.14159 255 }}', '00042 ab  | "x" 3.14 ff %'),
    "print": ("{{ print 1 2 `a` `b` 3 }}", "1 2ab3"),
    "whole values": ("{{ .ports }} {{ .tags }}", "[80 443] map[a:1 b:2]"),
    "slice len": ("{{ slice .name 1 }}{{ len .ports }}", "eb2"),
    "escapes": (r'{{ "a\tb\x41B" }}{{ `raw\n` }}', "a\tbABraw\\n"),
    "arithmetic": ("{{ 7 | divide 2 }} {{ 7 | modulo 4 }} {{ 2 | subtract 5 }} {{ 3 | multiply 4 }}", "3 3 -3 12"),
    "lists": ('{{ "a,b" | split "," | join "-" }}{{ if contains 80 .ports }}!{{ end }}', "a-b!"),
    "json": ('{{ .deep | toJSON }}{{ ("{\\"k\\":[1]}" | parseJSON).k }}', '{"er":{"x":1.5}}[1]'),
    "regex": ('{{ "a1b2" | regexReplaceAll "([0-9])" "<$1>" }}', "a<1>b<2>"),
    "toml": ("{{ .deep | toTOML }}", "[er]\n  x = 1.5"),
}  # fmt: skip


@pytest.mark.parametrize("name", RESULTS)
def test_template_gives(name: str) -> None:
    source, want = RESULTS[name]
    assert render(source) == want


ERRORS = {
    "{{ nope": 'template: :1: function "nope" not defined',
    "a\n{{ if }}x{{ end }}": "template: :2: missing value for if",
    "{{ .name": "template: :1: unclosed action",
    "{{ end }}": "template: :1: unexpected {{end}}",
    "{{ if true }}x": "template: :1: unexpected EOF",
    "{{ $y }}": 'template: :1: undefined variable "$y"',
    "{{ break }}": "template: :1: {{break}} outside {{range}}",
    "{{/* x": "template: :1: unclosed comment",
    '{{ index .ports 5 }}': (
        'template: :1:3: executing "" at <index .ports 5>: error calling index: index out of range: 5'
    ),
    '{{ template "none" }}': (
        'template: :1:12: executing "" at <{{template "none"}}>: template "none" not defined'
    ),
}  # fmt: skip


@pytest.mark.parametrize("source", ERRORS)
def test_error_says_line_and_reason(source: str) -> None:
    with pytest.raises(TemplateError) as caught:
        render(source)
    assert str(caught.value) == ERRORS[source]


GREEDY = {
    "range": ("{{ range 1000000000000 }}{{ break }}{{ end }}", "more than 1000000 numbers"),
    "loop": ("{{ range loop 1000000000000 }}{{ break }}{{ end }}", "more than 1000000 numbers"),
    "until": ("{{ sprig_until 1000000000000 }}", "more than 1000000 numbers"),
    "repeat": ('{{ sprig_repeat 1000000000000 "x" }}', "more than 67108864 characters"),
    "indent": ('{{ sprig_indent 1000000000000 "x" }}', "more than 67108864 characters"),
    "width": ('{{ printf "%1000000000000d" 1 }}', "a width above 1000000"),
    "blocks": ("{{ range loop 9999 }}{{ range loop 9999 }}{{ end }}{{ end }}", "check for an infinite loop"),
    "itself": (
        '{{ define "a" }}{{ if 1 }}{{ if 1 }}{{ if 1 }}{{ template "a" }}{{ end }}{{ end }}{{ end }}{{ end }}'
        '{{ template "a" }}',
        "nested too deeply|maximum template depth",
    ),
    "parentheses": ("{{ " + "(" * 3000 + "1" + ")" * 3000 + " }}", "nested too deeply"),
    "bad yaml": ('{{ "a: [" | parseYAML }}', "error calling parseYAML: yaml: line 1: did not find expected"),
    "long replacement": (
        '{{ regexReplaceAll "a" (sprig_repeat 60000000 "a") "aaaaaaaaaa" }}',
        "more than 67108864 characters",
    ),
    "itself inside": (
        '{{ $d := sprig_dict }}{{ $_ := sprig_set $d "a" $d }}{{ toJSON $d }}',
        "too large, or contains itself",
    ),
    "bad pattern": ('{{ "x" | regexReplaceAll "(" "y" }}', "regexReplaceAll: error parsing regexp: missing closing"),
}


@pytest.mark.parametrize("name", GREEDY)
def test_a_template_that_asks_for_too_much_is_refused(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if name == "blocks":  # reaching the real limit takes seconds
        monkeypatch.setattr(import_module("orch.lang.gotemplate.execute"), "MAX_BLOCKS", 50_000)
    source, reason = GREEDY[name]
    with pytest.raises(TemplateError, match=reason):
        render(source)


HARMLESS = {
    "match": ('{{ regexMatch "(a+)+$" TEXT }}', "false"),
    "replace": ('{{ TEXT | regexReplaceAll "(a+)+$" "" | len }}', "101"),
    "sprig match": ('{{ sprig_regexMatch "(a|a)*c" TEXT }}', "false"),
    "sprig find": ('{{ sprig_regexFind "(a+)+$" TEXT }}', ""),
    "sprig find all": ('{{ sprig_regexFindAll "(a+)+$" TEXT -1 | len }}', "0"),
}
"""Patterns on which an engine that goes back and tries again takes years."""


@pytest.mark.parametrize("name", HARMLESS)
def test_a_pattern_cannot_hold_up_the_node(name: str) -> None:
    source, want = HARMLESS[name]
    assert render(source.replace("TEXT", f'"{"a" * 100}b"')) == want


def test_patterns_find_texts_and_groups() -> None:
    assert render('{{ sprig_regexFindAll "[0-9]+" "a1b22c333" 2 }}{{ sprig_regexFind "b." "abc" }}') == "[1 22]bc"
    assert render('{{ "ab" | regexReplaceAll "(?P<x>a)(b)" "${2}${x}$$1" }}') == "ba$1"


def test_a_template_that_computes_too_long_is_given_up() -> None:
    source = "{{ range loop 9999 }}{{ add 1 . }}{{ end }}"
    with pytest.raises(TemplateError, match="computes for more than 0 s"):
        execute(parse(source, KNOWN), KNOWN, DATA, max_seconds=0)


def test_missing_keys_are_errors_when_asked_for() -> None:
    with pytest.raises(TemplateError, match='map has no entry for key "nothing"'):
        render("{{ .nothing }}", strict=True)


def test_other_delimiters_leave_the_usual_ones_alone() -> None:
    assert render("[[ .name ]] {{ raw }}", left="[[", right="]]") == "web {{ raw }}"


def test_a_template_that_includes_itself_ends() -> None:
    with pytest.raises(TemplateError, match="maximum template depth"):
        render('{{ define "t" }}{{ template "t" . }}{{ end }}{{ template "t" . }}')
