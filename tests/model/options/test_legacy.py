"""A stored option value that release 0.2.0 accepted does not stop a start."""

import pytest

from orch.cluster.changes import Changes, apply
from orch.config.files.layers import OPTION, Setting, under
from orch.config.settings.node_options import check_options


@pytest.mark.parametrize(
    ("name", "stored", "effective"),
    [
        ("services.stand_in_for_consul", "yes", "0"),
        ("consul.ssl", "on", "0"),
        ("consul.east.verify_ssl", "no", "1"),
        ("vault.tls_skip_verify", "yes", "0"),
        ("gc_max_allocs", "1_000", "1000"),
        ("gc_max_disk_mb", "-1", "0"),
        ("gc_max_age", "-1h", "0s"),
        ("gc_disk_usage_threshold", "nan", "100"),
        ("gc_inode_usage_threshold", "80%", "70"),
    ],
)
def test_the_value_keeps_its_effect_with_one_warning(name: str, stored: str, effective: str) -> None:
    layer, (warning,) = apply({OPTION + name: Setting(value=stored, source="flag -option")}, {}, Changes(), {})
    assert under(layer, OPTION) == {name: effective}
    assert f"-option {name}=" in warning
    check_options({"vault.address": "https://127.0.0.1:8200", **under(layer, OPTION)})
    assert apply(layer, {}, Changes(), {}) == (layer, [])
