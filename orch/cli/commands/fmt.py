"""`fmt`: format HCL files."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path

from orch.cli.command import Call, command, switch
from orch.cli.display.wrong_file import format_problems
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_source, text_of

SUFFIXES = (".nomad", ".hcl")


@command(
    "[flags] [<path>...]",
    switch("check", "Write nothing, and exit 1 if a file is not formatted."),
    switch("diff", "Print a unified diff of the formatting changes."),
    switch("list", "Print the names of the files whose formatting changes.", default=True),
    switch("write", "Overwrite the files with their formatted text.", default=True),
    switch("recursive", "Also format the files in subdirectories."),
    takes=(0, 100000),
    is_remote=False,
)
def fmt(call: Call) -> int:
    """Format HCL files.

    Without a path, formats the .hcl and .nomad files in the current directory. With -, filters standard input to
    standard output.
    """
    if call.args == ("-",):
        return _filter(call)
    changed, wrong = 0, []
    for path in _files(call.args or (".",), is_recursive=call.on("recursive")):
        try:
            changed += _format(call, path)
        except Failure as error:  # continue with the other files
            wrong.append(str(error))
    if wrong:
        raise Failure("\n\n".join(wrong))
    return int(bool(changed) and call.on("check"))


def _filter(call: Call) -> int:
    """Format standard input. With -check or -diff, the formatted text is not printed."""
    source = sys.stdin.buffer.read()
    text = _formatted(call, source, "<stdin>")
    if call.on("diff"):
        _show_changes(call, source, text, "<stdin>")
    elif not call.on("check"):
        call.stdout.write_raw(text)
    return int(text != source and call.on("check"))


def _format(call: Call, path: Path) -> bool:
    """Format one file. Returns whether its formatting changed."""
    source = read_source(str(path))
    text = _formatted(call, source, str(path))
    if text == source:
        return False
    if call.on("list") or call.on("check"):
        call.say(str(path))
    if call.on("diff"):
        _show_changes(call, source, text, str(path))
    if call.on("write") and not call.on("check"):
        try:
            path.write_bytes(text)
        except OSError as error:
            raise Failure(f"Error: cannot write {path}: {(error.strerror or str(error)).lower()}") from None
    return True


def _show_changes(call: Call, before: bytes, after: bytes, name: str) -> None:
    from difflib import unified_diff

    colours = {"-": "31", "+": "32", "@": "36"}
    old, new = (text_of(data, name).splitlines() for data in (before, after))
    for line in unified_diff(old, new, f"old/{name}", f"new/{name}", lineterm=""):
        colour = colours.get(line[0])
        call.say(call.colour(line, colour) if colour else line)


def _files(names: tuple[str, ...], *, is_recursive: bool) -> Iterator[Path]:
    for name in names:
        path = Path(name)
        if not path.exists():
            raise Failure(f"{name} does not exist")
        if not path.is_dir():
            yield path
            continue
        found = path.rglob("*") if is_recursive else path.iterdir()
        yield from sorted(one for one in found if one.suffix in SUFFIXES and one.is_file())


def _formatted(call: Call, source: bytes, where: str) -> bytes:
    """The formatted contents of a file, which keeps its encoding."""
    from orch.model.lang.hcl.format import fmt as formatted
    from orch.model.spec.files.parse_file import problems_of

    before = text_of(source, where).encode()
    after, diagnostics = formatted(before, where)
    if diagnostics:
        wrong = format_problems(call, problems_of(diagnostics), where)
        raise Failure("\n".join(map(str, diagnostics)) if call.program == "nomad" else wrong)
    return source if after == before else after.decode().encode(json.detect_encoding(source))
