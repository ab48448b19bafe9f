import os
import textwrap

import pytest

from tests.support.projects import git


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Writes `[tool.orch]` into the current directory, a checkout of a user who has no index and trusts nothing."""
    root = tmp_path.resolve() / "project"
    root.mkdir()
    git(root, "init", "-q")
    for name in [name for name in os.environ if name.startswith(("PIP_", "UV_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home" / ".config"))
    monkeypatch.chdir(root)

    def write_table(text):
        (root / "pyproject.toml").write_text("[tool.orch]\n" + textwrap.dedent(text))
        return root

    return write_table
