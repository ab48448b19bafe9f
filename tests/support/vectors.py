"""Where the recorded answers lie, and how a test walks through them."""

from __future__ import annotations

import json
import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.phrases import in_own_words

Case = dict[str, Any]
MAX_SHOWN = 20


class StaleEntry(UserWarning):
    """A case is listed as different on purpose, but orch agrees with it (in other recordings it may differ)."""


def vectors(family: str) -> Path:
    """Folder of one family of vectors; skips the test, saying so, where there is none."""
    root = Path(os.environ.get("ORCH_VECTORS", Path(__file__).parents[2].parent / "shared" / "vectors"))
    directory = root / family
    if not directory.is_dir():
        pytest.skip(f"no vectors at {directory}: set ORCH_VECTORS to the folder that holds them")
    return directory


def files(family: str, pattern: str) -> list[Path]:
    """Files of a family in order, `pattern` as in a shell; skips the test, saying so, where there are none."""
    directory = vectors(family)
    found = sorted(directory.glob(pattern))
    if not found:
        pytest.skip(f"no {pattern} in {directory}")
    return found


def load(path: Path) -> dict[str, Any]:
    """One vectors file as JSON, with orch's words for the phrases that it rewords."""
    document = in_own_words(json.loads(path.read_text(encoding="utf-8")))
    assert isinstance(document, dict), f"{path.name} is not an object"
    return document


def documents(family: str, pattern: str) -> list[dict[str, Any]]:
    """Files whose cases share something, each as a whole."""
    return [load(path) for path in files(family, pattern)]


def cases(family: str, pattern: str) -> Iterator[Case]:
    """The cases of all files that match, in order."""
    for path in files(family, pattern):
        yield from load(path)["cases"]


def check_cases(all_cases: Iterable[Case], check: Callable[[Case], str | None], differs: Mapping[str, str]) -> None:
    """Run `check` on every case and fail with the first few differences.

    `check` returns None when orch agrees, else one line that says how it differs. `differs` lists the cases in which
    orch differs on purpose (id to reason); when such a case agrees, its entry is stale, which a warning says.
    """
    wrong: list[str] = []
    count = 0
    for case in all_cases:
        count += 1
        try:
            difference = check(case)
        except Exception as error:  # a crash is a difference too, and must name its case
            difference = f"{type(error).__name__}: {error}"
        if case["id"] in differs:
            if difference is None:
                warnings.warn(f"{case['id']} agrees: remove it from the list of differences", StaleEntry, stacklevel=2)
        elif difference is not None:
            wrong.append(f"{case['id']} ({case.get('what', '')}): {difference[:1500]}")
    if not count:
        pytest.skip("no cases of this kind")
    shown = "\n".join(wrong[:MAX_SHOWN])
    assert not wrong, f"{len(wrong)} of {count} cases differ:\n{shown}"
