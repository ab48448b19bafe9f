import sys
from pathlib import Path

import pip
import pytest
from uv import find_uv_bin

from orch.task.packages.layers import Base
from tests.task.packages.node import Node


@pytest.fixture
def node(local, tmp_path, monkeypatch):
    """Its tasks find only the wheels in `wheels`, and its Python has only pip."""
    made = Node(tmp_path)
    for name, value in {"ORCH_UV": find_uv_bin(), "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(made.wheels)}.items():
        monkeypatch.setenv(name, value)
    tools = tmp_path / "tools"
    tools.mkdir()
    (tools / "pip").symlink_to(Path(pip.__file__).parent)
    base = Base(sys.executable, sys.version, [str(made.site), str(tools)], str(tmp_path / "scripts"))
    describe = Base.of
    monkeypatch.setattr(Base, "of", lambda python: base if python == sys.executable else describe(python))
    return made
