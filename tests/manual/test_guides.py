"""The transcripts of the guides that can share a cluster, because their commands name their own jobs."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.manual.shell import Shell, cluster_shell
from tests.support.manual.transcripts import Reader

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    options = {"memory_total_mb": "32768"}
    with cluster_shell(tmp_path_factory.mktemp("guides"), nodes=2, network_interface="lo", options=options) as made:
        yield made


@pytest.mark.parametrize("guide", ["scripts", "python", "libraries", "jobs", "training", "troubleshooting"])
def test_a_guide_shows_what_its_commands_print(guide: str, shell: Shell) -> None:
    Reader(shell, guide).follow(f"{guide}.md")
