import importlib
import sys

import pytest

from tests.support.projects import write


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Writes a project's modules, given as sources by dotted name, and imports them in that order."""
    monkeypatch.syspath_prepend(tmp_path)
    packages = set()

    def load(sources):
        write(tmp_path, {f"{name.replace('.', '/')}.py": source for name, source in sources.items()})
        names = [name.removesuffix(".__init__") for name in sources]
        packages.update(name.partition(".")[0] for name in names)
        importlib.invalidate_caches()
        return {name: importlib.import_module(name) for name in names}

    yield load
    for name in [name for name in sys.modules if name.partition(".")[0] in packages]:
        del sys.modules[name]
