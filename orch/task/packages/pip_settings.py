"""pip's settings in a task, and which of them uv has too.

pip reads its own configuration when it installs. This module reads it for the cache's key, and to learn whether uv can
stand in for pip.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from ..environment import HOST_PIP_CONFIG
from .installer import InstallFailed

UV_CHOICES = (
    "UV_INDEX", "UV_EXTRA_INDEX_URL", "UV_INDEX_STRATEGY", "UV_FIND_LINKS", "UV_OFFLINE", "UV_CONFIG_FILE",
    "UV_CONSTRAINT", "UV_BUILD_CONSTRAINT", "UV_OVERRIDE", "UV_EXCLUDE", "UV_EXCLUDE_NEWER", "UV_PRERELEASE",
    "UV_RESOLUTION", "UV_TORCH_BACKEND", "UV_NO_BUILD_ISOLATION", "UV_REQUIRE_HASHES", "UV_NO_VERIFY_HASHES",
    "UV_KEYRING_PROVIDER", "UV_INSECURE_HOST",
)  # fmt: skip
"""uv's variables that choose packages. A run that sets one asks for uv's result."""
SOURCE_VARIABLES = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS")
"""pip's variables that say where packages come from."""
_UV_OPTIONS = frozenset({
    "-r", "--requirement", "-c", "--constraint", "-e", "--editable", "-f", "--find-links", "-i", "--index-url",
    "--extra-index-url", "--no-index", "--no-binary", "--only-binary", "--group",
})  # fmt: skip
"""The options among requirements that uv does not drop."""
_TRANSLATED = frozenset({"index-url", "find-links", "no-index", "cert", "trusted-host"})
_WITHOUT_EFFECT = frozenset({
    "break-system-packages", "cache-dir", "compile", "config-file", "default-timeout", "disable-pip-version-check",
    "log", "no-cache-dir", "no-color", "no-compile", "no-input", "no-python-version-warning", "no-warn-script-location",
    "progress-bar", "quiet", "require-virtualenv", "retries", "root-user-action", "timeout", "user", "verbose",
})  # fmt: skip
"""These settings do not change which packages are installed."""
_ELSEWHERE = ("target", "prefix", "root", "python", "dry-run")
"""With these settings, pip succeeds and the run's environment stays empty."""
_PLAIN_HTTP = re.compile(r"http://(?:[^/]*@)?([^/:]+)")


class PipSettings(NamedTuple):
    values: dict[str, str]
    """The settings of `pip install`, by the option's name."""
    added: dict[str, str]
    """As variables, the settings that pip would not find itself."""

    @classmethod
    def read(cls) -> PipSettings:
        """Raises: InstallFailed."""
        in_files = _in_files(_configuration_files())
        own = {**in_files, **from_variables(os.environ)}
        of_host = {} if os.environ.get("PIP_CONFIG_FILE") == os.devnull else _in_files([Path(HOST_PIP_CONFIG)])
        if not Path(of_host.get("cert", "/")).exists():  # the image has its own certificates
            del of_host["cert"]
        added = {name: value for name, value in of_host.items() if name not in own}
        if (index := _uv_index(os.environ)) and not os.environ.get("PIP_INDEX_URL"):
            added["index-url"] = index
        trusted = {**of_host, **in_files}.get("trusted-host")
        if trusted and os.environ.get("PIP_TRUSTED_HOST"):  # the submitter's hosts must not close the node's mirror
            added["trusted-host"] = f"{trusted} {os.environ['PIP_TRUSTED_HOST']}"
        values = {**own, **added}
        if reason := misdirection(values):
            raise InstallFailed(reason)
        return cls(values, as_variables(added))

    def suit_uv(self) -> bool:
        """Whether uv, with `for_uv`, finds the same files as pip. Among several sources each has its own order."""
        sources = self.values.get("find-links", "").split()
        if not self._has_no_index():
            sources.append(self.values.get("index-url", "the default index"))
        trusted = ["localhost", "127.0.0.1", *re.split(r"[:\s]+", self.values.get("trusted-host", ""))]
        is_ignored = any((found := _PLAIN_HTTP.match(source)) and found[1] not in trusted for source in sources)
        return len(sources) == 1 and not is_ignored and not _only_of_pip(self.values)

    def for_uv(self) -> tuple[list[str], dict[str, str]]:
        """uv's arguments and variables. An address may have a password, so no address is an argument."""
        links = [*filter(None, [os.environ.get("UV_FIND_LINKS")]), *self.values.get("find-links", "").split()]
        hosts = [*os.environ.get("UV_INSECURE_HOST", "").split(), *self.values.get("trusted-host", "").split()]
        variables = {
            "UV_DEFAULT_INDEX": self.values.get("index-url", ""),
            "UV_FIND_LINKS": ",".join(links),
            "UV_INSECURE_HOST": " ".join(hosts),
            "SSL_CERT_FILE": self.values.get("cert", ""),
        }
        flags = ["--no-index"] if self._has_no_index() else []
        return flags, {name: value for name, value in variables.items() if value}

    def _has_no_index(self) -> bool:
        return self.values.get("no-index", "").lower() in ("1", "y", "yes", "t", "true", "on")


def uv_choice(variables: Mapping[str, str]) -> str:
    """The variable with which a run asks for uv; empty if pip's result counts."""
    if re.match(r"[\w-]+=", _uv_index(variables)):  # only uv knows the login of a named index
        return "UV_DEFAULT_INDEX"
    return next((name for name in UV_CHOICES if variables.get(name)), "")


def conflict(variables: Mapping[str, str], settings: Mapping[str, str], options: Collection[str]) -> str:
    """Why no installer honours all that a run has set; empty if one does."""
    choice = uv_choice(variables)
    dropped = [f"pip's setting {name}" for name in _only_of_pip(settings)]
    dropped += sorted(set(options) - _UV_OPTIONS)
    if not (choice and dropped):
        return ""
    return f"only uv reads {choice}, and only pip reads {', '.join(dropped)}: use the settings of one installer"


def misdirection(settings: Mapping[str, str]) -> str:
    """Why pip would install nothing into the run's environment; empty if it would."""
    name = next((name for name in _ELSEWHERE if name in settings), "")
    return name and f"pip's setting {name} would leave the run without its packages: remove the setting"


def from_variables(variables: Mapping[str, str]) -> dict[str, str]:
    return {_option(name[4:]): value for name, value in variables.items() if name.startswith("PIP_") and value}


def as_variables(settings: Mapping[str, str]) -> dict[str, str]:
    return {f"PIP_{name.upper().replace('-', '_')}": value for name, value in settings.items()}


def _only_of_pip(settings: Mapping[str, str]) -> list[str]:
    return sorted(settings.keys() - _TRANSLATED - _WITHOUT_EFFECT)


def _uv_index(variables: Mapping[str, str]) -> str:
    return variables.get("UV_DEFAULT_INDEX") or variables.get("UV_INDEX_URL", "")


def _option(name: str) -> str:
    return name.lower().replace("_", "-").removeprefix("--")


def _configuration_files() -> Iterator[Path]:
    """A later file overrides an earlier file."""
    named = os.environ.get("PIP_CONFIG_FILE", "")
    if named == os.devnull:
        return
    is_mac = sys.platform == "darwin"
    shared = "/Library/Application Support" if is_mac else os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg"
    yield from (Path(directory, "pip/pip.conf") for directory in shared.split(os.pathsep))
    if not is_mac:
        yield Path("/etc/pip.conf")
    if named and not Path(named).exists():
        raise InstallFailed(f"PIP_CONFIG_FILE names {named}, which the run does not have")
    yield from _files_of_user(os.environ)


def of_user(variables: Mapping[str, str]) -> dict[str, str]:
    """The settings in the files of the user and of the active environment. Raises: InstallFailed."""
    files = list(_files_of_user(variables))
    if prefix := variables.get("VIRTUAL_ENV") or variables.get("CONDA_PREFIX"):
        is_named = bool(variables.get("PIP_CONFIG_FILE"))  # only that file ranks above the environment's
        files.insert(0 if is_named else len(files), Path(prefix, "pip.ini" if os.name == "nt" else "pip.conf"))
    return {} if variables.get("PIP_CONFIG_FILE") == os.devnull else _in_files(files)


def _files_of_user(variables: Mapping[str, str]) -> Iterator[Path]:
    if named := variables.get("PIP_CONFIG_FILE"):
        yield Path(named)
        return
    if os.name == "nt":
        yield from (Path(variables[name], "pip/pip.ini") for name in ("USERPROFILE", "APPDATA") if name in variables)
        return
    is_mac = sys.platform == "darwin"
    home = Path(variables.get("HOME", "/"))
    yield home / ".pip/pip.conf"
    of_mac = home / "Library/Application Support/pip"
    usual = Path(variables.get("XDG_CONFIG_HOME") or home / ".config", "pip")
    yield (of_mac if is_mac and of_mac.is_dir() else usual) / "pip.conf"


def _in_files(paths: Collection[Path] | Iterator[Path]) -> dict[str, str]:
    """The section `install` of any file overrides the section `global` of all files."""
    import configparser

    sections: dict[str, dict[str, str]] = {"global": {}, "install": {}}
    for path in filter(os.path.exists, paths):
        parser = configparser.RawConfigParser()
        try:
            parser.read_string(path.read_text("utf-8"))
        except OSError as error:  # pip would go on with the public index
            raise InstallFailed(f"cannot read pip's configuration {path}: {error.strerror}") from None
        except (configparser.Error, UnicodeError):  # the error would quote a line, perhaps with a password
            raise InstallFailed(f"{path} is no INI file in UTF-8 without a BOM: see `pip config list`") from None
        for section in filter(parser.has_section, sections):
            sections[section].update({_option(name): value for name, value in parser.items(section)})
    return {name: value for values in sections.values() for name, value in values.items() if value}
