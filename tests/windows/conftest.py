"""One wine prefix for all tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.windows.wine import Wine, missing

collect_ignore = ["inside"]


@pytest.fixture(scope="package")
def wine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Wine]:
    if reason := missing():
        pytest.skip(reason)
    host = Wine(tmp_path_factory.mktemp("wine"))
    try:
        host.boot()
        yield host
    finally:
        host.close()
