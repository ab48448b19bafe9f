"""Runs the backup commands, and removes the copies that a backup must replace."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from orch.cli.main import main


@pytest.fixture
def command(capsys):
    def run(world, name, *words, code=0):
        flags = (f"-address={world.address}", f"-token={world.token}")
        result = main((*name.split(), *flags, *map(str, words)))
        printed = capsys.readouterr()
        assert result == code, printed
        return printed

    return run


def lose_copies(world):
    for server in world.parts.servers.values():
        shutil.rmtree(Path(server.settings["data_dir"]) / "chunks")
