"""The settings that `namespace apply` and `quota apply` warn of, because a file removes them."""

import re

import pytest

from tests.support.cases import cases

GPU = 'device "gpu" { count = 2 }'


@pytest.fixture
def removed(run, address, tmp_path):
    def apply(kind, *texts, program="orch"):
        for text in texts:
            (tmp_path / "file.hcl").write_text(f'name = "removals"\n{text}')
            ran = run(kind, "apply", "-address", address, str(tmp_path / "file.hcl"), program=program)
            assert ran.code == 0, ran.err
        assert run(kind, "delete", "-address", address, "removals").code == 0
        return re.findall(r"the file removes the \w+'s `(.*)`", ran.err)

    return apply


def pools(text):
    return f"node_pool_config {{ {text} }}"


def limit(text, region='region = "global"'):
    return f"limit {{\n{region}\nregion_limit {{\n{text}\n}}\n}}"


@cases(
    ("before", "after", "keys"),
    nothing=("", "", []),
    a_weight=("fair_share_weight = 2", "", ["fair_share_weight"]),
    a_weight_that_becomes_the_default=("fair_share_weight = 2", "fair_share_weight = 1", ["fair_share_weight"]),
    the_default_weight=("fair_share_weight = 1", "", []),
    meta=('meta { a = "b" }', "", ["meta"]),
    an_empty_allow_list=(pools("allowed = []"), pools('default = "default"'), ["node_pool_config.allowed"]),
    a_network_mode=(
        'capabilities { disabled_network_modes = ["host", "none"] }',
        'capabilities { disabled_network_modes = ["none"] }',
        ["capabilities.disabled_network_modes[0]"],
    ),
    a_changed_weight=("fair_share_weight = 2", "fair_share_weight = 3", []),
    a_policy_that_the_file_lacks_is_kept=("policy { max_priority = 60 }", "", []),
    an_allow_list=(pools('allowed = ["a"]'), pools('default = "default"'), ["node_pool_config.allowed"]),
    an_emptied_allow_list_allows_less=(pools('allowed = ["a"]'), pools("allowed = []"), []),
    a_denied_pool=(pools('denied = ["a", "b"]'), pools('denied = ["a"]'), ["node_pool_config.denied[1]"]),
)
def test_of_a_namespace(removed, before, after, keys):
    assert removed("namespace", before, after) == keys


@cases(
    ("before", "after", "keys"),
    changed_limits=(limit(f"cpu = 5\n{GPU}"), limit(f"cpu = 9\n{GPU}"), []),
    a_limit_without_a_region_is_for_this_region=(limit("cpu = 5"), limit("cpu = 5", ""), []),
    a_removed_limit=(limit("cpu = 5\nmemory = 7"), limit("cpu = 5"), ['limit["global"].memory']),
    cores_and_memory_max=(
        limit("cores = 1\nmemory = 7\nmemory_max = 9"),
        limit("memory = 7"),
        ['limit["global"].cores', 'limit["global"].memory_max'],
    ),
    a_removed_region=(limit(GPU), "", ['limit["global"].device["gpu"]']),
)
def test_of_a_quota(removed, before, after, keys):
    assert removed("quota", before, after) == keys


def test_under_the_name_nomad_an_object_of_no_team_gets_no_warning(removed):
    assert removed("namespace", "fair_share_weight = 2", "", program="nomad") == []
    assert removed("quota", limit("cpu = 5"), "", program="nomad") == []
