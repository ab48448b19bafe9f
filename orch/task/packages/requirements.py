"""What a list of requirements refers to. The caller uploads those paths, and the task keys its cache by them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from ..user_text import decode_text

SETTING_PREFIXES = ("UV_", "PIP_")
PATH_SETTINGS = ("FIND_LINKS", "OVERRIDE", "CONFIG_FILE", "INDEX", "INDEX_URL", "CERT")
"""Endings of the installers' variables whose values may be paths."""
FILE_SETTINGS = ("_CONSTRAINT", "PIP_REQUIREMENT")
"""Endings of those whose values are requirements files."""
ARCHIVES = (".whl", ".zip", ".tar.gz", ".tgz")
CONSTRAINTS = ("-c", "--constraint")
INCLUDES = ("-r", "--requirement", *CONSTRAINTS)
LOCATIONS = ("-f", "--find-links", "-i", "--index-url", "--extra-index-url")
EDITABLE = ("-e", "--editable")
_OPTION = re.compile(r"(--[a-z-]+|-[a-z])[ =]*(.*)")
_NEXT_OPTION = re.compile(r"\s+(?=--?[a-z])")
_REFERENCE = re.compile(r"\$\{([A-Z0-9_]+)\}")
_PLAIN = re.compile(
    r"""(?P<name>[A-Za-z0-9][\w.-]*) \s* (?P<extras>\[[\w\s,.-]*\])? \s*
    (?P<versions>(?:[=!~<>]=|[<>]) [\w\s.*+!=~<>,]*?)? \s*
    (?P<marker>;(?:[\s()]|and|or|(?:python_(?:full_)?version|sys_platform|os_name|platform_(?:system|machine))
        \s* (?:[=!<>]=|[<>]) \s* ["'][\w.]+["'])+)?
    (?:\s*--hash=sha256:\w+)*""",
    re.VERBOSE | re.ASCII,
)
_PYLOCK = re.compile(r"pylock(\.[^.]+)?\.toml")
_PYLOCK_PATH = re.compile(r"""\b(?:path\s*=\s*["']|url\s*=\s*["'](?=file:))([^"'\n]*)""")
_COMMIT = re.compile(r"@[0-9a-f]{40}\b")


class Sources:
    """The lines of a run's requirements, with those of the files that they include."""

    def __init__(self, root: Path, lines: Iterable[str], environment: Mapping[str, str]) -> None:
        self.root = root
        self._environment = environment
        self.referenced: dict[str, str] = {}
        """The variables that the lines name, as in `${TOKEN}`."""
        self.paths: list[Path] = []
        """The local files and directories that are named, whether or not they exist."""
        self.packages: list[Path] = []
        """The paths that are requirements themselves."""
        self.relative: list[Path] = []
        """The packages and included files that are named by a relative path, and so must be in the upload."""
        self.unusual: list[str] = []
        """The requirements that are neither plain, nor a path or a URL. They may have a mistake."""
        self.conditional: set[Path] = set()
        """The paths that a marker or a variable of the node may exclude."""
        self.can_change = False
        """Whether the same lines, settings and files can install other content next time."""
        self.options: set[str] = set()
        self.addresses: list[str] = []
        """The URLs of the indexes and links that the lines name."""
        self.has_pylock = False
        self.hashed: set[str] = set()
        """The normalized names of the requirements that have hashes."""
        self.is_plain = True
        """Whether there are only names, versions, simple markers and hashes, which pip and uv read alike."""
        self.requirements: list[str] = []
        """The plain lines, without the constraints."""
        self.limits: list[str] = []
        """All plain lines, as constraints."""
        self._read(lines, root, is_constraint=False)
        settings = {name: value for name, value in environment.items() if name.startswith(SETTING_PREFIXES)}
        for name, value in settings.items():
            for word in filter(None, re.split(r"[,\s]+", value)):
                if name.endswith(FILE_SETTINGS):
                    self._include(word, root, is_constraint=True)
                elif name.endswith(PATH_SETTINGS):
                    self._location(word, root)
        self.settings = {**settings, **self.referenced}

    def _read(self, lines: Iterable[str], directory: Path, *, is_constraint: bool) -> None:
        for written in lines:
            line = _REFERENCE.sub(self._expand, written)
            self.is_plain &= line == written
            if not line.startswith("-"):
                self._plain(line, is_constraint=is_constraint)
                self._requirement(line, is_editable=False)
            for option, value in _options(line):
                self.options.add(option)
                self.is_plain &= option in INCLUDES and not is_constraint and not _NEXT_OPTION.search(line)
                if option in INCLUDES:
                    self._include(value, directory, is_constraint=option in CONSTRAINTS)
                elif option in LOCATIONS:
                    if "://" in value:
                        self.addresses.append(value.strip("\"'"))
                    self._location(value, directory)
                    self._location(value, self.root)
                elif option in EDITABLE:
                    self._requirement(value, is_editable=True)

    def _expand(self, reference: re.Match[str]) -> str:
        """As in pip, a reference to an unset variable stays."""
        name = reference[1]
        if name == "PWD":
            return str(self.root)
        self.referenced[name] = self._environment.get(name, "")
        return self.referenced[name] or reference[0]

    def _plain(self, line: str, *, is_constraint: bool) -> None:
        parts = _PLAIN.fullmatch(line)
        if not parts or parts["name"].endswith(ARCHIVES) or (is_constraint and (parts["extras"] or "--hash" in line)):
            self.is_plain = False
            return
        self.limits.append(f"{parts['name']}{parts['versions'] or ''} {parts['marker'] or ''}")
        if not is_constraint:
            self.requirements.append(line)

    def _location(self, name: str, directory: Path) -> None:
        path = local_path(name, directory)
        if path is not None and path.exists() and path not in self.paths:
            self.paths.append(path)

    def _include(self, name: str, directory: Path, *, is_constraint: bool) -> None:
        path = local_path(name, directory)
        self.can_change |= path is None
        if path is None or path in self.paths or not path.is_file():
            self.is_plain = False
        if path is not None and path not in self.paths:
            self.paths.append(path)
            if _is_relative(name):
                self.relative.append(path)
            if "${" in name:
                self.conditional.add(path)
            if path.is_file() and _PYLOCK.fullmatch(path.name):
                self._pylock(path)
            elif path.is_file():
                self._read(lines_of(path), path.parent, is_constraint=is_constraint)

    def _pylock(self, lock: Path) -> None:
        """uv reads the lock. Only its local paths matter here, and Python 3.9 has no TOML parser."""
        self.has_pylock = True
        named = (local_path(name, lock.parent) for name in _PYLOCK_PATH.findall(decode_text(lock.read_bytes(), lock)))
        paths = [path for path in named if path is not None and path.exists()]
        self.paths += paths
        self.can_change |= any(path.is_dir() for path in paths)  # a directory may be editable

    def _requirement(self, text: str, *, is_editable: bool) -> None:
        if "--hash" in text:
            self.hashed.add(normalized(text))
        source = re.split(r";|\s-", re.sub(r"^[\w.\[\], -]+@\s*", "", text))[0].strip().partition("[")[0]
        if is_editable or "/" in source or source.startswith(".") or source.endswith(ARCHIVES):
            path = local_path(source, self.root)
            if path is not None:
                self.paths.append(path)
                if "#" not in text:  # as in `#subdirectory=`
                    self.packages.append(path)
                if _is_relative(source):
                    self.relative.append(path)
                if ";" in text or "${" in source:
                    self.conditional.add(path)
            is_pinned = _COMMIT.search(text) or "sha256" in text or source.endswith(".whl")
            self.can_change |= is_editable or (path is None and not is_pinned)
        elif not _PLAIN.fullmatch(text) and not re.search(r"[/@]|\$\{", text):
            self.unusual.append(text)


def normalized(requirement: str) -> str:
    """The name at the start of a requirement, an extra or a group, in the form in which names are compared."""
    return re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", requirement.strip())[0]).lower()


def installer_arguments(lines: Sequence[str]) -> list[str]:
    """Lines of requirements, such as `numpy` and `-e .`, as the last arguments of pip or uv."""
    options = [word for line in lines for option in _options(line) for word in option if word]
    return [*options, "--", *(line for line in lines if not _options(line))]


def _options(line: str) -> list[tuple[str, str]]:
    """The names and values in a line that starts with an option."""
    parts = map(_OPTION.fullmatch, _NEXT_OPTION.split(line)) if line.startswith("-") else ()
    return [(found[1], found[2]) for found in parts if found]


def lines_of(path: Path) -> Iterator[str]:
    """The lines of a requirements file, without comments. Raises: NotText, OSError."""
    lines = decode_text(path.read_bytes(), path).splitlines()
    text = "".join("\n" if line.lstrip().startswith("#") else f"{line}\n" for line in lines)
    for line in text.replace("\\\n", "").splitlines():
        if line := re.split(r"\s#", line)[0].strip():
            yield line


def _is_relative(text: str) -> bool:
    return text.strip("\"'").removeprefix("./").startswith("..")


def local_path(text: str, directory: Path) -> Path | None:
    """The local path that a requirement or an option names; None for a URL of another host."""
    text = text.strip("\"'")
    if text.startswith("file:"):
        from urllib.parse import unquote

        text = unquote(re.sub(r"^file:(//)?", "", text).partition("#")[0])
    elif "://" in text or text.startswith("git+"):
        return None
    return Path(os.path.normpath(directory / text.replace("\0", "")))
