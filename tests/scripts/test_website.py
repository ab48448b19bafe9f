"""The manual's site, built by the real Zensical from a small repository."""

from pathlib import Path

import pytest

from scripts.docs.website import build

REPOSITORY = {
    "docs/index.md": (
        "# Contents\n\n## Start\n| Page | Subject |\n|---|---|\n"
        "| [First steps](guide.md) | a guide |\n| [Changes](../CHANGELOG.md) | news |\n"
    ),
    "docs/guide.md": "# Guide\n\n## Keys\nSee [the code](../orch/keys.py).\n\n| Key |\n|---|\n| `a\\|b` |\n",
    "docs/site.css": "",
    "CHANGELOG.md": "# Changelog\n\n[`[tool.orch]` has keys](docs/guide.md#keys)\n",
}


def problems_with(changes: dict[str, str], directory: Path) -> str:
    for name, text in (REPOSITORY | changes).items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    return "\n".join(build(directory, directory / "build"))


def test_the_site_has_the_listed_pages_with_links_that_work_there(tmp_path):
    assert problems_with({}, tmp_path) == ""
    guide = (tmp_path / "build/site/guide/index.html").read_text("utf-8")
    changelog = (tmp_path / "build/site/project/CHANGELOG/index.html").read_text("utf-8")
    assert "<p>See the code.</p>" in guide
    assert "<td><code>a|b</code></td>" in guide
    assert "First steps" in changelog
    assert '<a href="../../guide/#keys"><code>[tool.orch]</code> has keys</a>' in changelog


@pytest.mark.parametrize(
    ("page", "text", "problem"),
    [
        ("CHANGELOG.md", "[a page](docs/absent.md)", "absent.md"),
        ("CHANGELOG.md", "[a section](docs/guide.md#absent)", "guide.md#absent"),
        ("CHANGELOG.md", "![a picture](docs/absent.svg)", "absent.svg"),
        ("CHANGELOG.md", "![a picture](https://example.invalid/a.png)", "load nothing from other hosts"),
        ("CHANGELOG.md", "A list:\n- an item", "needs a blank line"),
        ("CHANGELOG.md", "1. a step\n\n   its details\n\n2. a step", "numbers start again"),
        ("docs/other.md", "", "docs/other.md: add the page"),
    ],
)
def test_a_faulty_page_fails_the_build(page, text, problem, tmp_path):
    assert problem in problems_with({page: f"# Title\n\n{text}\n"}, tmp_path)


def test_a_deleted_page_does_not_survive_in_the_builds_directory(tmp_path):
    assert problems_with({}, tmp_path) == ""
    (tmp_path / "docs/guide.md").unlink()
    assert "guide.md" in "\n".join(build(tmp_path, tmp_path / "build"))
