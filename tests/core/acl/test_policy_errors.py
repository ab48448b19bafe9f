"""The exact errors of a policy, and the parts of a policy that have no effect."""

import re

import pytest

from orch.core.acl.globs import nearest
from orch.core.acl.policy import BadPolicy, Rule, read_policy
from tests.core.acl.policies import acl, variables
from tests.support.cases import cases


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('namespace "a" { policy = "x" }', "'x' is not a valid namespace policy of namespace 'a': use deny, read"),
        ("agent {}", "'' is not a valid agent policy: use"),
        ('node_pool "a" { capabilities = ["x"] }', "of node pool 'a': use delete, deny, read, write"),
        ('{"node": {"policy": "read", "capabilities": ["x"]}}', "capability: there are none, only levels"),
        (variables("p", "x"), "of path 'p' in namespace 'default'"),
        (variables("", "read"), "has no label"),
        (variables("", "read").replace('""', ""), "has no label"),
        ('node { policy = "read" }\nextra = 1', '"extra" is unknown'),
        ("node { policy = [first, second] }", "not valid HCL: policy:1,18-23"),
        ('node { policy = lower("READ") }', "not valid HCL"),
        ('node { policy = "${unknown}" }', "not valid HCL"),
        ("node {", "not valid HCL"),
        ("{", "not valid JSON"),
    ],
)
def test_an_error_names_its_place_and_the_choices(text, message):
    with pytest.raises(BadPolicy, match=message):
        read_policy(text)


def in_namespace(text):
    return f'namespace "a" {{\npolicy = "read"\n{text}\n}}'


def in_path(text):
    return in_namespace(f'variables {{\npath "p" {{ {text} }}\n}}')


NODE = 'node { policy = "read" }\n'
DENIAL = 'path "p" { capabilities = ["deny"] }'


@cases(
    "text, message",
    key_of_a_path=(
        in_path('capabilites = ["deny"]'),
        '"capabilites" is unknown in namespace "a" > variables > path "p". Did you mean "capabilities"?',
    ),
    level_of_a_path=(in_path('policy = "deny"'), 'path "p". Use capabilities'),
    variables=(in_namespace(f"variable {{\n{DENIAL}\n}}"), 'Did you mean "variables"?'),
    path=(in_namespace(f"variables {{\n{DENIAL.replace('path', 'paths')}\n}}"), 'Did you mean "path"?'),
    path_outside_variables=(in_namespace(DENIAL), "Use policy, capabilities, variables"),
    key_beside_a_path=(in_namespace(f'variables {{\ncapabilities = ["deny"]\n{DENIAL}\n}}'), "Use path"),
    variables_of_a_pool=(f'node_pool "a" {{\nvariables {{\n{DENIAL}\n}}\n}}', '"variables" is unknown in node_pool'),
    other_case=('host_volume "a" { POLICY = "deny" }', 'Did you mean "policy"?'),
    rule=(NODE + 'namespaces "a" { policy = "deny" }', 'Did you mean "namespace"?'),
    level_outside_a_rule=(NODE + 'policy = "deny"', '"policy" is unknown at the top level'),
    rule_as_an_object=('operator = { policy = "read", capabilitis = ["deny"] }', 'Did you mean "capabilities"?'),
    value_as_a_block=(in_namespace("capabilities { deny = true }"), "is not a block"),
    second_name=('namespace "a" "b" { policy = "deny" }', "takes only one name"),
    name_of_a_single_rule=('node "a" { policy = "write" }', "takes no name"),
    json_path=(
        '{"namespace": {"a": {"variables": [{"path": {"p": {"capability": ["deny"]}}}]}}}',
        'Did you mean "capabilities"?',
    ),
    json_rule=('{"namespace": {"a": {"policy": "read", "variable": {}}}}', 'Did you mean "variables"?'),
    empty_json_list=('{"node": {"policy": "read"}, "agents": []}', 'Did you mean "agent"?'),
    repeated_json_key=('{"node": {"policy": "deny", "policy": "read"}}', '"policy" is set twice'),
    repeated_rule=(NODE + NODE, '"node" is set twice'),
)
def test_a_key_without_an_effect_is_rejected_at_a_write_but_loads(text, message):
    with pytest.raises(BadPolicy, match=re.escape(message)):
        read_policy(text)
    stored = read_policy(text, is_strict=False)
    assert stored.single or any(stored.named.values())


def test_only_the_variables_blocks_of_a_stored_namespace_rule_have_paths():
    text = variables("p", "read").replace("variables {", "other {}\nzone {}\nvariables {").replace('"p"', '"p" "q"')
    assert read_policy(text, is_strict=False).named["namespace"][0].paths == (Rule("p", "", ("read", "list")),)
    assert read_policy(text.replace("namespace", "node_pool"), is_strict=False).named["node_pool"][0].paths is None


@pytest.mark.parametrize("level", ["null", "false", "0", "[]", '""'])
def test_an_empty_level_beside_capabilities_is_no_level(level):
    held = acl(f'{{"operator": {{"policy": {level}, "capabilities": ["snapshot-save"]}}}}')
    assert held.allows_special("operator", "snapshot-save") and not held.allows_level("operator", "read")


@pytest.mark.parametrize(
    ("globs", "closest"),
    [(["a*", "*c"], "a*"), (["*a*b*", "a*", "****"], "*a*b*"), (["ab*", "*a*b*c*"], "*a*b*c*"), (["abc", "x*"], None)],
)
def test_stars_do_not_make_a_glob_closer(globs, closest):
    assert nearest(globs, "abc") == nearest(reversed(globs), "abc") == closest
