"""An option that no longer exists does not stop a start."""

import json

import pytest

from orch.config.files.loader import load
from orch.config.settings.stored import SETTINGS_FILE, read_settings


def test_the_stored_key_is_dropped(tmp_path):
    keys = ("server_option.acl_enabled", "server_option.acl.keep_regions_at_bootstrap")
    (tmp_path / SETTINGS_FILE).write_text(json.dumps({"Values": {key: {"Value": "1", "Source": "a"} for key in keys}}))
    assert list(read_settings(str(tmp_path)).values) == ["server_option.acl_enabled"]


@pytest.mark.parametrize("text", ["acl {\n%s\n}", "server {\nacl {\n%s\n}\n}"])
def test_the_key_in_a_file_is_ignored_with_a_warning(tmp_path, text):
    (tmp_path / "orch.hcl").write_text(text % "keep_regions_at_bootstrap = true")
    config = load([tmp_path / "orch.hcl"])
    assert not config.values
    assert "acl.keep_regions_at_bootstrap has no effect" in config.warnings[0]
