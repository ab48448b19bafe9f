"""The warnings about flags of `orch up` that a host's own files override."""

from orch.cluster.changes import KEYRING, Changes, apply
from orch.config.files import Setting
from tests.support.cases import cases

KEY = "option.driver.raw_exec.enable"


def own(value, key=KEY):
    return {key: Setting(value=value, source="host.hcl:1")}


@cases(
    ("source", "hosts", "affected"),
    another_value=("flag -option", {"a": own("0"), "b": {}}, ["a"]),
    several_hosts=("flag -option", {"a": own("0"), "b": own("false")}, ["a and 1 more"]),
    another_spelling=("flag -option", {"a": own("true")}, []),
    no_flag=("ClusterSettings", {"a": own("0")}, []),
)
def test_an_overridden_flag(source, hosts, affected):
    _, warnings = apply({}, {}, Changes(flags={KEY: Setting(value="1", source=source)}), hosts)
    assert [text.partition(":")[0] for text in warnings] == [f"-option has no effect on host {one}" for one in affected]


def test_unset_covers_a_block_but_not_the_hosts_own_settings():
    stored = own("1", "meta.rack.row") | own("1", "meta.racks")
    hosts = {"a": own("2", "meta.rack"), "b": own("2", "meta.racks"), "c": own("2", "meta.rack.row")}
    layer, warnings = apply(stored, {}, Changes(unset=("meta.rack",)), hosts)
    assert list(layer) == ["meta.racks"]
    assert warnings == ["-unset meta.rack has no effect on host a and 1 more: remove the setting from host.hcl:1"]


@cases(
    ("key", "given", "stored", "is_named"),
    a_setting_without_a_parser=("meta.rack", "1", "true", True),
    a_value_that_the_host_cannot_parse=(KEY, "1", "perhaps", True),
    a_setting_of_the_agent=("ray.labels.rack", "1", "2", False),
    the_keyring_file=(KEYRING, "/a", "/b", False),
)
def test_a_flag_that_a_host_overrides_with(key, given, stored, is_named):
    _, warnings = apply({}, {}, Changes(flags={key: Setting(value=given, source="flag -x")}), {"a": own(stored, key)})
    assert any("-x has no effect on host a: host.hcl:1 sets" in text for text in warnings) == is_named


def test_unset_of_one_hosts_own_setting_names_that_host():
    _, warnings = apply({}, {}, Changes(unset=("meta.rack",)), {"a": own("2", "meta.rack")})
    assert [text.partition(": ")[0] for text in warnings] == [
        "-unset meta.rack",
        "-unset meta.rack has no effect on host a",
    ]
