"""`namespace apply` and `quota apply` change what a file names, and keep the rest."""

import json
import uuid

import pytest

from orch import Client
from orch.core.operations.quota_spec import amend_quota, read_quota
from orch.model.errors import Forbidden
from tests.cli.commands.responses import respond
from tests.support.cases import cases


@pytest.fixture
def apply(run, address, tmp_path):
    """Applies files to one new object. A dict is written as JSON."""
    name = uuid.uuid4().hex

    def apply(kind, content, *flags, code=0):
        is_json = isinstance(content, dict)
        (tmp_path / "file").write_text(
            json.dumps({"Name": name, **content}) if is_json else f'name = "{name}"\n{content}'
        )
        ran = run(kind, "apply", "-address", address, *flags, str(tmp_path / "file"))
        assert ran.code == code, ran.err
        if code:
            return ran.err
        assert not ran.err
        return dict(settings(Client(address).get(f"/v1/{kind}/{name}").data))

    return apply


def settings(value, path=()):
    """The values that are set, by their paths. A quota's limits and devices are keyed by name."""
    if isinstance(value, list) and path[-1] in ("Limits", "Devices"):
        value = {item.get("Region") or item["Name"]: item for item in value}
    if isinstance(value, dict):
        for key in value.keys() - {"Name", "Region", "Hash", "CreateIndex", "ModifyIndex", "Count"}:
            yield from settings(value[key], (*path, key))
    elif value or (path[-1] == "Allowed" and value is not None):
        yield path[-1] if path[-1] not in ("ExactCount", "Cards") else ".".join(path[-2:]), value


def changes(before, after):
    return {key: after.get(key) for key in {*before, *after} if before.get(key) != after.get(key)}


NAMESPACE = """
description = "d"
fair_share_weight = 2
meta { own_key = "1" }
required_extra_claims { place = "x" }
capabilities {
  disabled_task_drivers  = ["raw_exec"]
  disabled_network_modes = ["host"]
}
node_pool_config { allowed = [] }
policy {
  max_priority     = 50
  max_run_duration = "2h"
  images           = ["a/*"]
  idle_gpu {
    below = 5
    after = "1h"
  }
  run_as {
    token = "*"
    uid   = 5
    gid   = 5
  }
}
"""
POLICY = ("MaxPriority", "MaxRunDuration", "Images", "Below", "After", "RunAs")


@cases(
    "content, changed",
    only_the_name=("", {}),
    only_the_name_in_json=({}, {}),
    a_key_of_the_policy=("policy { max_priority = 60 }", {"MaxPriority": 60}),
    a_key_of_the_policy_in_json=({"Policy": {"MaxPriority": 60}}, {"MaxPriority": 60}),
    a_key_of_an_inner_block=("policy {\nidle_gpu { below = 9 }\n}", {"Below": 9}),
    a_list=('capabilities { disabled_task_drivers = ["java"] }', {"DisabledTaskDrivers": ["java"]}),
    another_spelling=('Capabilities { DisabledTaskDrivers = ["java"] }', {"DisabledTaskDrivers": ["java"]}),
    another_spelling_in_json=({"Capabilities": {"disabled_task_drivers": ["java"]}}, {"DisabledTaskDrivers": ["java"]}),
    an_empty_string_in_json=({"Description": ""}, {"Description": None}),
    a_repeated_block=(
        'capabilities { enabled_task_drivers = ["exec"] }\ncapabilities { disabled_network_modes = [] }',
        {"EnabledTaskDrivers": ["exec"], "DisabledNetworkModes": None},
    ),
    a_similar_meta_key=('meta { OwnKey = "2" }', {"OwnKey": "2"}),
    an_empty_meta_value=('meta { own_key = "" }', {"own_key": None}),
    an_empty_string=('description = ""', {"Description": None}),
    a_zero=("policy { max_priority = 0 }", {"MaxPriority": None}),
    an_empty_duration=('policy { max_run_duration = "" }', {"MaxRunDuration": None}),
    an_empty_list=("policy { run_as = [] }", {"RunAs": None}),
    an_empty_block=("capabilities {}", {"DisabledTaskDrivers": None, "DisabledNetworkModes": None}),
    an_empty_inner_block=("policy {\nidle_gpu {}\n}", {"Below": None, "After": None}),
    an_empty_policy=("policy {}", dict.fromkeys(POLICY)),
    a_null_policy_in_json=({"Policy": None, "FairShareWeight": None}, dict.fromkeys((*POLICY, "FairShareWeight"))),
    null_images=("policy { images = null }", {"Images": None}),
    a_null_weight=("fair_share_weight = null", {"FairShareWeight": None}),
    the_default_pool=('node_pool_config { default = "default" }', {"Default": "default"}),
    another_kind_of_pool_list=(
        'node_pool_config {\nallowed = null\ndenied = ["a"]\n}',
        {"Allowed": None, "Denied": ["a"]},
    ),
)
def test_the_changes_of_a_namespace_file_with(apply, content, changed):
    before = apply("namespace", NAMESPACE)
    assert [changes(before, apply("namespace", content)) for _ in range(2)] == [changed] * 2


@cases(
    "stored, given",
    denied_beside_allowed=("allowed = []", 'denied = ["a"]'),
    allowed_beside_denied=('denied = ["a"]', "allowed = []"),
)
def test_a_pool_list_does_not_displace_the_other_kind(apply, stored, given):
    apply("namespace", f"node_pool_config {{ {stored} }}")
    assert f"{stored.split()[0]} = null" in apply("namespace", f"node_pool_config {{ {given} }}", code=1)


@cases(
    "line, message",
    unknown_key=("max_priorty = 60", '"policy.max_priorty" is unknown. Did you mean "max_priority"?'),
    negative_number=("max_priority = -1", "must be a whole number"),
    long_default=('default_run_duration = "49h"', "must not be longer than max_run_duration, which is 48h"),
    duration_without_unit=("default_run_duration = 3600", "with its unit"),
    size=('max_stored_bytes = "much"', 'a size such as "10GiB"'),
    string_for_a_list=('images = "a"', "must be a list"),
    no_images=("images = []", "is empty. Write null"),
    incomplete_block=("idle_gpu { below = 5 }", '"policy.idle_gpu.after" must be a duration'),
)
def test_an_error_names_its_line(apply, line, message):
    decoys = 'description = "policy { max_priority = 1 }"\n# policy { max_priority = 1 }'
    error = apply("namespace", f'{decoys}\npolicy {{\nmax_run_duration = "48h"\n{line}\n}}', code=1)
    assert "file:6: " in error and message in error


@pytest.mark.parametrize("kind", ["namespace", "quota"])
def test_an_object_that_cannot_be_read_is_not_taken_for_new(run, address, tmp_path, monkeypatch, kind):
    (tmp_path / "file").write_text('name = "unread"')
    respond(monkeypatch, f"/v1/{kind}/unread", Forbidden("Permission denied"))
    assert f"cannot read the {kind}" in run(kind, "apply", "-address", address, str(tmp_path / "file")).err


def limit(text, more=""):
    return f"limit {{\n{more}\nregion_limit {{\n{text}\n}}\n}}"


DEVICES = 'device "gpu" {\ncount = 1.5\ncards = 4\n}\ndevice "fpga" { count = 1 }'
QUOTA = 'description = "d"\n' + limit(f"cpu = 5\ndisk = 7\n{DEVICES}", "borrow = true")
GPU = ("gpu.ExactCount", "gpu.Cards")
LIMITS = ("CPU", "DiskMB", *GPU, "fpga.ExactCount")


@cases(
    "content, changed",
    only_the_name=("", {}),
    another_amount=(limit("memory = 9"), {"MemoryMB": 9}),
    the_region_by_name=(limit("cpu = 9", 'region = "global"'), {"CPU": 9}),
    json=({"Limits": [{"RegionLimit": {"DiskMB": 9}}]}, {"DiskMB": 9}),
    only_borrow=("limit { borrow = false }", {"Borrow": None}),
    a_count=(limit('device "gpu" { count = 2 }'), {"gpu.ExactCount": 2}),
    cards=(limit('device "gpu" { cards = 2 }'), {"gpu.Cards": 2}),
    a_zero=(limit("cpu = 0"), {"CPU": None}),
    an_empty_device=(limit('device "gpu" {}'), dict.fromkeys(GPU)),
    a_null_count=(limit('device "gpu" { count = null }'), dict.fromkeys(GPU)),
    no_devices=(limit("device = []"), dict.fromkeys((*GPU, "fpga.ExactCount"))),
    an_empty_region_limit=(limit(""), dict.fromkeys(LIMITS)),
    a_null_region_limit=("limit { region_limit = null }", dict.fromkeys((*LIMITS, "Borrow"))),
    no_limits=("limit = []", dict.fromkeys((*LIMITS, "Borrow"))),
)
def test_the_changes_of_a_quota_file_with(apply, content, changed):
    before = apply("quota", QUOTA)
    assert [changes(before, apply("quota", content)) for _ in range(2)] == [changed] * 2


def test_a_count_of_0_stays_a_limit(run, address, tmp_path):
    for text in ('device "gpu" { count = 0 }', "cpu = 5"):
        (tmp_path / "file").write_text(f'name = "no-gpus"\n{limit(text)}')
        assert run("quota", "apply", "-address", address, str(tmp_path / "file")).code == 0
    (stored,) = Client(address).get("/v1/quota/no-gpus").data["Limits"]
    assert [(device["Name"], device["Count"]) for device in stored["RegionLimit"]["Devices"]] == [("gpu", 0)]


def test_two_blocks_for_one_region_are_rejected(apply):
    apply("quota", QUOTA)
    assert "has two limits" in apply("quota", limit("cpu = 1") + "\n" + limit("cpu = 2", 'region = "global"'), code=1)


def test_the_limits_of_other_regions_stay():
    stored = read_quota({"name": "q", "limit": [{"region": name, "region_limit": {"cpu": 5}} for name in ("us", "eu")]})
    quota = amend_quota(stored, {"name": "q", "limit": {"region_limit": {"cpu": 9}}}, lambda: "eu")
    assert [(limit.region, limit.region_limit.cpu) for limit in quota.limits] == [("us", 5), ("eu", 9)]


def test_a_limit_without_a_region_is_for_the_authoritative_region(apply, monkeypatch):
    before = apply("quota", QUOTA)
    respond(monkeypatch, "/v1/regions", ["eu", "global"])
    respond(monkeypatch, "/v1/operator/federation", {"AuthoritativeRegion": "global"})
    assert changes(before, apply("quota", limit("cpu = 9"))) == {"CPU": 9}
