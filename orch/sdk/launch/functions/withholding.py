"""Takes the values of the caller's environment out of a function's pickles. `task/calls/withheld.py` puts them back."""

from __future__ import annotations

import base64
import json
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from types import ModuleType
from typing import Final

from orch.common.imported_files import is_installed
from orch.sdk.launch.functions.bundle import Bundle
from orch.sdk.launch.functions.module_state import DOTENV_READERS, credential_strings
from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.settings.shell_values import MIN_NAMED_LENGTH, shell_values_in
from orch.sdk.launch.uploads.upload import Files
from orch.task.calls import program, withheld
from orch.task.calls.import_reads import describes_process

MAX_WHOLE_BYTES: Final = 16 << 10
"""Of the pickles that are withheld whole, together. The rest of a run's 64 KiB is for its other secrets."""
_DIRECTORY: Final = f"lib/{program.DIRECTORY}"
_PICKLES: Final = ("function", "variables")
_DOTENV_NAMES: Final = DOTENV_READERS | {"dotenv"}


def withhold(bundle: Bundle, variables: RunVariables, shell: Mapping[str, str]) -> tuple[Bundle, RunVariables]:
    """The bundle without the shell's values, and the variables with a secret that has those values.

    A global that is computed from the environment may be encoded, so its whole pickle is withheld.
    """
    entries = bundle.entries
    pickles = {name: _content(entries, name) for name in _PICKLES}
    sources = _content(entries, "sources")
    origins = [shell, *_dotenv_files()]
    texts = [text for data in pickles.values() for text in _texts_in(data, sources, variables, origins)]
    texts += [text for text in _dotenv_texts() if any(text in data for data in pickles.values())]
    wanted = sorted(
        {*texts, *_smallest(bundle.private)}, key=lambda part: (-len(part), part)
    )  # a part may contain another
    if not wanted:
        return bundle, variables
    pattern = re.compile(b"(%b)" % b"|".join(map(re.escape, wanted)))
    numbers: dict[bytes, int] = {}
    files, gaps = {}, {}
    for name, data in pickles.items():
        files[name], gaps[name] = _cut(data, pattern, into=numbers)
    files[withheld.GAPS] = json.dumps(gaps).encode()
    secret = b",".join(map(base64.b64encode, numbers)).decode()
    entries = {**entries, **{f"{_DIRECTORY}/{name}": data for name, data in files.items()}}
    # A global that is set again would reach a kept worker with a call's arguments, which are not encrypted.
    bindings = [binding._replace(address=None) for binding in bundle.bindings]
    secrets = {**variables.secrets, withheld.VARIABLE: secret}
    return bundle._replace(entries=entries, bindings=bindings), variables._replace(secrets=secrets)


def _content(entries: Files, name: str) -> bytes:
    content = entries[f"{_DIRECTORY}/{name}"]
    assert isinstance(content, bytes)
    return content


def _dotenv_files() -> list[dict[str, str]]:
    """The variables that the script may have read without exporting them, as `dotenv_values` and pydantic do."""
    if "dotenv" not in sys.modules:
        return []
    from orch.sdk.launch.settings.env_files import nearby_variables

    script = getattr(sys.modules.get("__main__"), "__file__", None)
    files = nearby_variables({Path.cwd(), Path(script or "script").absolute().parent})
    # The field of a settings class has the variable's name in lower case.
    return [{**{name.lower(): value for name, value in file.items()}, **file} for file in files]


def _dotenv_texts() -> list[bytes]:
    """What the user's modules have read from dotenv files. The script has a copy of each value that it imports."""
    if "dotenv" not in sys.modules:
        return []
    readers = {
        name: module
        for name, module in sys.modules.copy().items()
        if type(module) is ModuleType and name != "__main__" and not vars(module).keys().isdisjoint(_DOTENV_NAMES)
    }
    own = {name: module for name, module in readers.items() if not is_installed(vars(module).get("__file__") or "")}
    return [text.encode(errors="surrogatepass") for text in credential_strings(own) if len(text) >= MIN_NAMED_LENGTH]


def _texts_in(
    data: bytes, sources: bytes, variables: RunVariables, origins: Iterable[Mapping[str, str]]
) -> list[bytes]:
    """The values of the `origins` and of the run's secrets in a pickle, apart from those that the job shows anyway."""

    def is_named(name: str) -> bool:
        word = name.encode(errors="surrogatepass")
        return not describes_process(name) and (word in sources or word in data)

    found = [shell_values_in(data, variables.secrets, lambda _: True)]
    for origin in origins:
        shown = {value for name, value in origin.items() if str(variables.public.get(name)) == value}
        hidden = {name: value for name, value in origin.items() if value not in shown}
        found.append(shell_values_in(data, hidden, is_named))
    return [value.encode(errors="surrogatepass") for values in found for value in values.values()]


def _smallest(pickles: Iterable[bytes]) -> list[bytes]:
    """As many as fit into the secret."""
    chosen, size = [], 0
    distinct = {data for data in pickles if len(data) >= MIN_NAMED_LENGTH}
    for data in sorted(distinct, key=lambda data: (len(data), data)):
        size += len(data)
        if size <= MAX_WHOLE_BYTES:
            chosen.append(data)
    return chosen


def _cut(data: bytes, pattern: re.Pattern[bytes], *, into: dict[bytes, int]) -> tuple[bytes, list[tuple[int, int]]]:
    """The data without the pattern's matches, and its gaps. `into` numbers the parts."""
    pieces = pattern.split(data)
    gaps, offset = [], 0
    for before, part in zip(pieces[:-1:2], pieces[1::2], strict=True):
        offset += len(before)
        gaps.append((offset, into.setdefault(part, len(into))))
    return b"".join(pieces[::2]), gaps
