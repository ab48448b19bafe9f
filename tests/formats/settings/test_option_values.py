"""An option value that was stored unchecked keeps its effect."""

import pytest

from orch.config.files.layers import OPTION, Setting
from orch.formats.settings.option_values import respell


@pytest.mark.parametrize(
    ("name", "stored", "valid"),
    [
        ("gc_max_allocs", "-1", "0"),
        ("gc_max_allocs", "many", "2000"),
        ("gc_disk_usage_threshold", "nan", "100"),
        ("gc_max_allocs", "7", "7"),
        ("upload_cache_mb", "many", "many"),
    ],
)
def test_only_an_invalid_value_of_an_unchecked_option_changes(name, stored, valid):
    layer = {OPTION + name: Setting(value=stored, source="a flag")}
    warnings = list(respell(into=layer))
    assert layer == {OPTION + name: Setting(value=valid, source="a flag")}
    assert bool(warnings) == (stored != valid)
