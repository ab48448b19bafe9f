"""The policy language: what is rejected, and that HCL and JSON mean the same."""

from __future__ import annotations

import json

import pytest

from orch.core.acl.policy import BadPolicy, Rule, read_policy
from tests.core.acl.policies import variables

REJECTED = (
    ('namespace { policy = "write" }', "the namespace name"),
    ('namespace "" { policy = "write" }', "the namespace name"),
    ('namespace "a b" { policy = "write" }', "the namespace name"),
    ('namespace "a" { policy = "admin" }', "'admin' is not a valid namespace policy of namespace 'a'"),
    (
        'namespace "a" { capabilities = ["root"] }',
        "'root' is not a valid namespace capability of namespace 'a': use alloc",
    ),
    ('namespace "a" { capabilities = "read-job" }', "must be a list"),
    ('namespace "a" { policy = var.x }', "not valid HCL"),
    ('namespace "a" { policy = lower("READ") }', "not valid HCL"),
    ("agent {}", "'' is not a valid agent policy: use"),
    ('agent {\npolicy = "read"\ncapabilities = ["x"]\n}', "only levels"),
    ('agent { policy = "deny" }\nagent { policy = "write" }', '"agent" is set twice'),
    ('agent { policy = "read" }\nnamespaces "a" {}', '"namespaces" is unknown'),
    ('agent { policy = "read" }\nx = 1', '"x" is unknown'),
    ('{"agent": {"policy": "read"}, "x": 1}', '"x" is unknown'),
    ('namespace "a" { policy = ["read"] }', "is not a valid namespace policy"),
    ('namespace "a" { capabilities = [["read-job"]] }', "is not a valid namespace capability"),
    ("# no rule", "grants and denies nothing"),
    ("agent {", "not valid HCL"),
    ("{", "not valid JSON"),
    ('{"namespace": {"a": 1}}', "must be a JSON object"),
    ('namespace "a" {\nvariables {}\n}', "add a path block"),
    ('namespace "a" {\nvariables {\npath {}\n}\n}', "has no label"),
    (variables("", "read"), "has no label"),
    (variables("x", "admin"), "'admin' is not a valid variable capability of path 'x'"),
    (variables("/x", "read"), "remove the leading '/'"),
)


@pytest.mark.parametrize(("text", "words"), REJECTED)
def test_an_invalid_policy_is_rejected_with_the_reason(text: str, words: str) -> None:
    with pytest.raises(BadPolicy, match=words):
        read_policy(text)


def test_a_stored_policy_still_loads_when_the_rules_for_new_policies_reject_it() -> None:
    assert read_policy(variables("/x", "read"), is_strict=False).named["namespace"][0].name == "default"


def test_all_syntax_variants_of_a_policy_are_equivalent() -> None:
    paths = {"path": {"x": {"capabilities": ["read"]}}}
    document = {"namespace": [{"default": {"variables": paths}}], "agent": {"policy": "read"}}
    one_line = 'namespace "default" { variables { path "x" { capabilities = ["read"] } } }\nagent { policy = "read" }'
    for text in (json.dumps(document), one_line, variables("x", "read") + '\nagent = { policy = "read" }'):
        rules = read_policy(text)
        assert rules.named["namespace"] == (Rule("default", paths=(Rule("x", "", ("read", "list")),)),)
        assert rules.single == {"agent": Rule(policy="read")}
