"""Finds the regular expressions in orch's source that take more than linear time. Exits 1 if there is any.

    python -m benchmarks.patterns [PACKAGE...]

For each repetition in a pattern, it builds text that reaches the repetition, repeats it and then fails to match.
"""

from __future__ import annotations

import ast
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[1]
PACKAGES = ("acl", "api", "lang", "lifecycle", "model", "reconcile", "requests", "scheduling", "spec", "state", "watch")
"""The packages that servers and schedulers run."""
LENGTH = 2_000
EXEMPT = ("server/api/metrics/catalog.py", "model/spec/schema.py")
"""Files whose patterns read only orch's own tables."""
GROWTH = 9
"""Four times the text may take this many times as long. A linear pattern takes 4, and a quadratic pattern 16."""
SAMPLES = "1a-_. \n\"'$/\\{*é"
PARSER: Any = import_module("re._parser")
COMPILER: Any = import_module("re._compiler")


def patterns(path: Path) -> Iterator[tuple[int, re.Pattern[Any], str]]:
    """The constant patterns of a file, each with its line and the most expensive method that the file calls."""
    source = path.read_text()
    calls = [
        node
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and ast.unparse(node.func).startswith("re.") and node.args
    ]
    names = vars(import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))) if calls else {}
    for call in calls:
        method = ast.unparse(call.func).removeprefix("re.")
        flags = [one for one in (*call.args[1:], *(k.value for k in call.keywords)) if ast.unparse(one)[:3] == "re."]
        try:
            pattern = re.compile(*(eval(ast.unparse(one), names) for one in (call.args[0], *flags[:1])))
        except NameError, TypeError, re.error:
            continue
        if method == "compile":
            name = next((name for name, value in names.items() if value is pattern), "")
            used = set(re.findall(rf"\b{name}\.(\w+)\(", source)) if name else set()
            method = "search" if used - {"match", "fullmatch"} else "match" if used == {"match"} else "fullmatch"
        if method != "escape":
            yield call.lineno, pattern, method if "match" in method else "findall"


def examples(items: Any, before: str, found: set[tuple[str, str]]) -> str:
    """Text that the parsed items match. Adds to `found` the text before each repetition, and what it repeats."""
    text = ""
    for kind, value in items:
        if "REPEAT" in kind.name:
            unit = examples(value[2], before + text, found)
            units = {unit, *characters(value[2])} if len(unit) == 1 else {unit}
            found.update((before + text, one) for one in units if one)
            text += unit * value[0]
        elif kind.name == "BRANCH":
            text += min((examples(one, before + text, found) for one in value[1]), key=lambda one: not one)
        elif kind.name in ("SUBPATTERN", "ATOMIC_GROUP"):
            text += examples(value[3] if kind.name == "SUBPATTERN" else value, before + text, found)
        elif kind.name == "LITERAL":
            text += chr(value)
        elif kind.name in ("IN", "ANY", "NOT_LITERAL"):
            text += characters(PARSER.SubPattern(items.state, [(kind, value)]))[:1]
    return text


def characters(items: Any) -> str:
    """The sample characters that the parsed items match."""
    compiled = COMPILER.compile(items)
    fitting = "".join(filter(compiled.fullmatch, SAMPLES))
    return fitting or "".join(filter(compiled.fullmatch, map(chr, range(128))))[:1]


def seconds(pattern: re.Pattern[Any], method: str, text: str) -> float:
    """The CPU time of one use."""
    data = text.encode() if isinstance(pattern.pattern, bytes) else text
    began = time.thread_time()
    signal.setitimer(signal.ITIMER_VIRTUAL, 0.5)  # an exponential pattern would never return
    with suppress(KeyboardInterrupt):
        getattr(pattern, method)(data)
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)
    return time.thread_time() - began


def slow_text(pattern: re.Pattern[Any], method: str) -> str:
    """A description of text on which the pattern is superlinear; empty if none was found."""
    found: set[tuple[str, str]] = set()
    examples(PARSER.parse(pattern.pattern, pattern.flags), "", found)
    for before, unit in sorted(found | {("", before + unit) for before, unit in found}):
        for end in ("", "\0", "\n!("):
            short, long = (before + unit * (size // len(unit)) + end for size in (LENGTH // 4, LENGTH))
            first = seconds(pattern, method, short)
            if first > 0.05 or (
                seconds(pattern, method, long) > 0.001
                and min(seconds(pattern, method, long) for _ in range(3)) > GROWTH * first
            ):
                return f"{before!r} + {unit!r} * n + {end!r}"
    return ""


def main() -> int:
    checked = slow = 0
    signal.signal(signal.SIGVTALRM, signal.default_int_handler)
    for package in sys.argv[1:] or PACKAGES:
        for path in sorted((ROOT / "orch" / package).rglob("*.py")):
            for line, pattern, method in () if path.as_posix().endswith(EXEMPT) else patterns(path):
                checked += 1
                if text := slow_text(pattern, method):
                    slow += 1
                    print(f"{path.relative_to(ROOT)}:{line}: {method} of {text}", flush=True)
    print(f"{checked} patterns, {slow} superlinear")
    return int(bool(slow))


if __name__ == "__main__":
    sys.exit(main())
