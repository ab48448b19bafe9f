"""The generated CLI reference."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

from orch.cli import tree
from orch.cli.command import load
from orch.cli.help import flag_row, flag_sections

SCRIPT = Path(__file__).parents[2] / "scripts" / "docs" / "cli_reference.py"


def test_the_reference_has_every_listed_command_and_no_broken_link() -> None:
    page = runpy.run_path(str(SCRIPT))["render"]()
    headings = set(re.findall(r"^#+ (.+)$", page, re.MULTILINE))
    assert {name for name in tree.COMMANDS if not name.startswith(tree.HIDDEN)} <= headings
    assert set(re.findall(r"\]\(#(.+?)\)", page)) <= {heading.lower().replace(" ", "-") for heading in headings}
    assert "| `-disable` | Cancel the drain and mark the node eligible, unless it is quarantined. |" in page
    assert "| `operator utilization` | there is no license reporting |" in page


def test_each_command_lists_all_its_options_and_describes_a_repeated_option_once() -> None:
    page = runpy.run_path(str(SCRIPT))["render"]()
    sections = dict(re.findall(r"^##+ ([^\n]+)\n(.*?)(?=^##|\Z)", page, re.MULTILINE | re.DOTALL))
    for name in sections.keys() & tree.COMMANDS.keys():
        if not tree.is_group(name):
            spellings = [flag_row(flag)[0] for flags in flag_sections(load(name)).values() for flag in flags]
            assert [text for text in spellings if f"`{text.replace('|', '/')}`" not in sections[name]] == [], name
    assert page.count("| `-json` | Print the result as JSON. |") == 1
    assert "| `-json` | Read the file as API JSON" in sections["job run"]
