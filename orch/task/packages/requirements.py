"""What a list of requirements refers to. The caller uploads those paths, and the task keys its cache by them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from ..user_text import decode_text

SETTING_PREFIXES = ("UV_", "PIP_")
PATH_SETTINGS = ("FIND_LINKS", "CONSTRAINT", "OVERRIDE", "CONFIG_FILE", "INDEX", "INDEX_URL")
"""Endings of the installers' variables whose values may be paths."""
ARCHIVES = (".whl", ".zip", ".tar.gz", ".tgz")
INCLUDES = ("-r", "--requirement", "-c", "--constraint")
EDITABLE = ("-e", "--editable")
_OPTION = re.compile(r"(--[a-z-]+|-[a-z])[ =]*(.*)")
_PYLOCK = re.compile(r"pylock(\.[^.]+)?\.toml")
_PYLOCK_PATH = re.compile(r"""\b(?:path\s*=\s*["']|url\s*=\s*["'](?=file:))([^"'\n]*)""")
_COMMIT = re.compile(r"@[0-9a-f]{40}\b")


class Sources:
    """The lines of a run's requirements, with those of the files that they include."""

    def __init__(self, root: Path, lines: Iterable[str], environment: Mapping[str, str]) -> None:
        self.root = root
        self.settings = {name: value for name, value in environment.items() if name.startswith(SETTING_PREFIXES)}
        self.paths: list[Path] = []
        """The local files and directories that are named, whether or not they exist."""
        self.can_change = False
        """Whether the same lines, settings and files can install other content next time."""
        self.has_extra_index = False
        self.has_pylock = False
        self.hashed: set[str] = set()
        """The normalized names of the requirements that have hashes."""
        self._read(lines, root)
        for name, value in self.settings.items():
            if name.endswith(PATH_SETTINGS):
                named = (_path(word, root) for word in re.split(r"[,\s]+", value) if word)
                self.paths += [path for path in named if path is not None and path.exists()]

    def _read(self, lines: Iterable[str], directory: Path) -> None:
        for line in lines:
            found = _OPTION.fullmatch(line)
            option, value = found.groups() if found else ("", line)
            self.has_extra_index |= option == "--extra-index-url"
            if option in INCLUDES:
                self._include(value, directory)
            elif option in ("-f", "--find-links"):
                self.paths += [path for path in (_path(value, directory),) if path is not None and path.exists()]
            elif not option or option in EDITABLE:
                self._requirement(value, is_editable=bool(option))

    def _include(self, name: str, directory: Path) -> None:
        path = _path(name, directory)
        self.can_change |= path is None
        if path is not None and path not in self.paths:
            self.paths.append(path)
            if path.is_file() and _PYLOCK.fullmatch(path.name):
                self._pylock(path)
            elif path.is_file():
                self._read(lines_of(path), path.parent)

    def _pylock(self, lock: Path) -> None:
        """uv reads the lock. Only its local paths matter here, and Python 3.9 has no TOML parser."""
        self.has_pylock = True
        named = (_path(name, lock.parent) for name in _PYLOCK_PATH.findall(decode_text(lock.read_bytes(), lock)))
        paths = [path for path in named if path is not None and path.exists()]
        self.paths += paths
        self.can_change |= any(path.is_dir() for path in paths)  # a directory may be editable

    def _requirement(self, text: str, *, is_editable: bool) -> None:
        if "--hash" in text:
            self.hashed.add(re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", text)[0]).lower())
        source = re.split(r";|\s--", re.sub(r"^[\w.\[\], -]+@\s*", "", text))[0].strip().partition("[")[0]
        if is_editable or "/" in source or source.startswith(".") or source.endswith(ARCHIVES):
            path = _path(source, self.root)
            if path is not None:
                self.paths.append(path)
            is_pinned = _COMMIT.search(text) or "sha256" in text or source.endswith(".whl")
            self.can_change |= is_editable or (path is None and not is_pinned)


def lines_relative_to(directory: str, lines: Iterable[str]) -> Iterator[str]:
    """Lines whose paths start in `directory`, with paths that start in the working directory."""
    for line in lines:
        parts = _OPTION.fullmatch(line)
        option, value = parts.groups() if parts else ("", line)
        value = re.sub(r"^file:(?!//)", "", value)
        is_path = option in (*INCLUDES, *EDITABLE, "-f", "--find-links") or value.startswith(".")
        if is_path and ":" not in value and not value.startswith("/"):
            value = f"./{directory}/{value}"
        yield f"{option} {value}".strip()


def installer_arguments(lines: Sequence[str]) -> list[str]:
    """Lines of requirements, such as `numpy` and `-e .`, as the last arguments of pip or uv."""
    options = [match for match in map(_OPTION.fullmatch, lines) if match]
    packages = [line for line in lines if not _OPTION.fullmatch(line)]
    return [*(word for option in options for word in option.groups() if word), "--", *packages]


def lines_of(path: Path) -> Iterator[str]:
    """The lines of a requirements file, without comments. Raises: NotText, OSError."""
    for line in re.sub(r"\\\r?\n", " ", decode_text(path.read_bytes(), path)).splitlines():
        if line := re.split(r"(?:^|\s)#", line)[0].strip():
            yield line


def _path(text: str, directory: Path) -> Path | None:
    """The local path that a requirement or an option names; None for a URL of another host."""
    text = text.strip("\"'")
    if text.startswith("file:"):
        from urllib.parse import unquote

        text = unquote(re.sub(r"^file:(//)?", "", text).partition("#")[0])
    elif "://" in text:
        return None
    return Path(os.path.normpath(directory / text.replace("\0", "")))
