"""A server's parts get what they need, and nothing outside a server holds state for that server."""

import re
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "orch"


def files_with(pattern, directory=""):
    paths = sorted((SOURCE / directory).rglob("*.py"))
    return [path.name for path in paths if re.search(pattern, path.read_text("utf-8"), re.MULTILINE)]


def test_no_part_of_a_server_imports_the_server():
    assert files_with(r"from orch\.actors\.server import", "actors") == []


def test_no_module_keeps_a_map_of_servers():
    assert files_with(r"^\w+: .*\w\[(Server|StateStore),") == [], "keep the state in `server.api_state`"
