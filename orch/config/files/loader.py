"""Reads configuration files into one layer. Each key becomes a setting, a warning or an error."""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.common.platform import WINDOWS
from orch.config.files import nomad_keys, translate
from orch.config.files.joins import unsupported_join, with_region_joins
from orch.config.files.layers import (
    AGENT_ONLY,
    DRAIN,
    LEAVE,
    LEAVE_SIGNALS,
    META,
    OPTION,
    Layer,
    Setting,
    flag,
    incomplete,
    invalid_value,
    to_settings,
    under,
)
from orch.config.files.syntax import Block, ConfigError, Item, Number, Value, parse
from orch.config.settings.node_options import NODE_OPTIONS
from orch.formats.settings.retired import RETIRED_SERVER_OPTIONS
from orch.model.options import log
from orch.model.options.drivers import DOCKER_ENDPOINT, DOCKER_TLS
from orch.model.options.kinds import SWITCH
from orch.node.host import host_checks
from orch.server.options import SERVER_OPTIONS
from orch.task.user_text import NotText, decode_text

HOST_DIRECTORY: Final = os.environ.get("PROGRAMFILES", "C:\\Program Files") + "\\orch" if WINDOWS else "/etc/orch"
"""On Windows every user may create `C:\\etc`, and could then configure the agent."""
HOST_VARIABLE: Final = "ORCH_CONFIG"
MAX_FILE_BYTES: Final = 1 << 20
MAX_PROBLEMS: Final = 20
DEFAULT_SERF_PORT: Final = 4648

KeyPath = tuple[str, ...]


class FlagValue(NamedTuple):
    """A key that the command-line flag `name` sets."""

    name: str
    path: KeyPath
    value: str | bool


@dataclass(frozen=True, kw_only=True)
class HostConfig:
    """What `orch agent` needs to start Ray on a host. Strings are empty, and roles None, where no file sets them."""

    name: str
    data_dir: str
    bind_addr: str
    advertise: str
    serf_port: int
    is_server: bool | None
    is_client: bool | None
    bootstrap_expect: int
    join: tuple[str, ...]
    ray: Mapping[str, str]
    ray_labels: Mapping[str, str]
    leave: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Config:
    """The merged content of configuration files."""

    files: tuple[str, ...]
    values: Layer
    warnings: tuple[str, ...]
    bind_addr: str = ""

    @property
    def host(self) -> HostConfig:
        """The settings that describe one host. `data_dir` has its default if no file sets it."""
        text = under(self.values, "")
        return HostConfig(
            name=text.get("node_name", ""),
            data_dir=to_settings(self.values).data_dir,
            bind_addr=self.bind_addr,
            advertise=text.get("advertise", ""),
            serf_port=int(text.get("serf_port", DEFAULT_SERF_PORT)),
            is_server=flag(self.values, "server.enabled"),
            is_client=flag(self.values, "client.enabled"),
            bootstrap_expect=int(text.get("servers", 0)),
            join=tuple(text["join"].split(",")) if text.get("join") else (),
            ray={name: value for name, value in under(self.values, "ray.").items() if "." not in name},
            ray_labels=under(self.values, "ray.labels."),
            leave={key: text[key] for key in LEAVE if key in text},
        )


def host_paths(environment: Mapping[str, str] = os.environ) -> tuple[str, ...]:
    """This host's configuration: the paths in `ORCH_CONFIG`, separated by colons, or else `/etc/orch/*.hcl`."""
    if HOST_VARIABLE in environment:
        return tuple(path for path in environment[HOST_VARIABLE].split(os.pathsep) if path)
    return tuple(map(str, _files(HOST_DIRECTORY, (".hcl",)))) if Path(HOST_DIRECTORY).is_dir() else ()


def load(paths: Iterable[str | Path], flags: Iterable[FlagValue] = ()) -> Config:
    """Merge files, directories and flags in order; a later value wins. Raises: ConfigError that lists every problem."""
    reader = _Reader()
    for path in paths:
        files = _files(path, (".hcl", ".json"))
        if not files:
            reader.warnings.append(f"{path}: the directory has no .hcl or .json file")
        for file in files:
            reader.read(file)
    for one in flags:
        reader.read_flag(one)
    return reader.finish()


def flags_file(flags: Iterable[FlagValue]) -> bytes:
    """A JSON configuration file with the same effect as these flags; empty without flags."""
    document: dict[str, Any] = {}
    for _, path, value in flags:
        block = document
        for name in path[:-1]:
            block = block.setdefault(name, {})
        block[path[-1]] = value
    return json.dumps(document, indent=2, ensure_ascii=False).encode() if document else b""


def absolute(path: str | Path) -> Path:
    """The name that sources use for a file. Symbolic links stay: their targets may change with each deployment."""
    return Path(os.path.normpath(Path(path).absolute()))


def _files(path: str | Path, suffixes: tuple[str, ...]) -> list[Path]:
    """A file, or the configuration files of a directory in name order without editors' hidden files."""
    place = absolute(path)
    try:
        if not place.is_dir():
            return [place]
        return sorted(one for one in place.iterdir() if one.suffix in suffixes and one.name[0] not in ".#")
    except OSError as error:
        raise ConfigError(f"{place}: cannot read it: {error.strerror}") from None


class _Reader:
    """Collects the settings, warnings and problems of the files read so far."""

    def __init__(self) -> None:
        self.warnings: list[str] = []
        self._problems: list[str] = []
        self._values: dict[str, Setting] = {}
        self._files: list[str] = []
        self._plugins: dict[str, tuple[dict[str, Any], str]] = {}
        self._has_client_block = False
        self._disabled_vaults: dict[str, bool] = {}
        self._cluster = ""
        """The `name` of the `consul` or `vault` block being read."""

    def read(self, file: Path) -> None:
        self._files.append(str(file))
        try:
            with file.open("rb") as stream:
                data = stream.read(MAX_FILE_BYTES + 1)
            if len(data) > MAX_FILE_BYTES:
                raise ConfigError(f"{file}: the file is larger than 1 MiB; is it a configuration file?")
            text = decode_text(data, file)
            document = parse(text, str(file))
        except OSError as error:
            self._problems.append(f"{file}: cannot read it: {error.strerror}")
        except (ConfigError, NotText) as error:
            self._problems.append(str(error))
        else:
            if not text.strip():
                self.warnings.append(f"{file}: the file is empty")
            self._block((), document)

    def read_flag(self, one: FlagValue) -> None:
        self._has_client_block |= one.path[0] == "client"
        self._cluster = ""
        self._attribute(one.path, one.value, f"flag -{one.name}")

    def finish(self) -> Config:
        values = with_region_joins(self._values)
        problems = list(dict.fromkeys(self._problems)) or list(incomplete(values))
        if problems:
            more = ["and more problems"] if len(problems) > MAX_PROBLEMS else []
            raise ConfigError("\n".join(problems[:MAX_PROBLEMS] + more))
        if bind := values.pop("bind_addr", None):
            values.setdefault("http_host", bind)
        if flag(values, "server.enabled") and not self._has_client_block:
            values["client.enabled"] = Setting(value="0", source=f"{values['server.enabled'].source} (no client block)")
        for name, (settings, source) in self._plugins.items():
            values[f"{OPTION}plugin.{name}"] = Setting(value=json.dumps(settings, sort_keys=True), source=source)
        for cluster in (name for name, is_disabled in self._disabled_vaults.items() if is_disabled):
            pattern = rf"option\.vault\.{re.escape(f'{cluster}.' if cluster else '')}\w+"
            values = {key: one for key, one in values.items() if not re.fullmatch(pattern, key)}
        warnings = tuple(dict.fromkeys((*self.warnings, *_without_partner(values))))
        return Config(files=tuple(self._files), values=values, warnings=warnings, bind_addr=bind.value if bind else "")

    def _block(self, path: KeyPath, block: Block) -> None:
        if path in (("consul",), ("vault",)):
            name = next((item.value for item in block.items if item.key == "name"), "default")
            self._cluster = name if isinstance(name, str) and name != "default" else ""
        if path == ("client", "chroot_env"):
            self._chroot_env(block)
            return
        if len(path) == 3 and path[1] in ("host_volume", "host_network", "health_check") and not block.items:
            self._problems.append(f'{self._files[-1]}: {path[1]} "{path[2]}" is empty')
        for item in block.items:
            if len(self._problems) <= MAX_PROBLEMS:
                self._item(path, item)

    def _item(self, parent: KeyPath, item: Item) -> None:
        source = f"{self._files[-1]}:{item.line}"
        key = translate.BUILT_IN_PLUGINS.get(item.key, item.key) if parent == ("plugin",) else item.key
        path = (*parent, key)
        self._has_client_block |= path == ("client",)
        blocks = _blocks(item.value)
        if item.value is None:
            return
        if blocks is None:
            self._attribute(path, item.value, source)
        elif parent == ("plugin",) and item.key not in translate.BUILT_IN_PLUGINS:
            self._external_plugin(item.key, blocks, source)
        elif nomad_keys.is_block(path) or any(nomad_keys.children(_orch_keys(), path)):
            if path == ("client", DRAIN):
                self._values[DRAIN] = Setting(value="1", source=source)
            for block in blocks:
                self._block(path, block)
            if parent == ("plugin",) and item.key != key:  # the program of that name may replace the built-in plugin
                self._external_plugin(item.key, blocks, source)
        elif nomad_keys.kind_of(path) or translate.setting_for(path):
            self._problems.append(f"{source}: {'.'.join(path)} takes a value, not a block")
        else:
            self._unknown(path, source)

    def _attribute(self, path: KeyPath, value: Value, source: str) -> None:
        dotted, kind, key = ".".join(path), nomad_keys.kind_of(path), translate.setting_for(path)
        if kind is None and nomad_keys.is_block(path):
            if value != []:
                self._problems.append(f"{source}: {dotted} must be a block: {path[-1]} {{ ... }}")
            return
        if dotted.removeprefix("server.") in RETIRED_SERVER_OPTIONS:
            self._ignore(dotted, source)
            return
        if kind is None and key is None:
            self._unknown(path, source)
            return
        if path[1:2] == ("health_check",) and isinstance(value, list) and all(isinstance(one, str) for one in value):
            value = shlex.join(map(str, value))  # arguments may contain commas
        try:
            text = _text(value, kind, is_meta=key is not None and key.startswith((META, "ray.labels.")))
        except ValueError as allowed:
            self._problems.append(f"{source}: {dotted} must be {allowed}")
            return
        if dotted == "vault.enabled":
            self._disabled_vaults[self._cluster] = text == "0"
        elif key is not None:
            self._set(key, text, dotted, source)
        elif dotted not in ("consul.name", "vault.name") and translate.ALWAYS.get(dotted) != text:
            self._ignore(dotted, source)

    def _set(self, key: str, text: str, dotted: str, source: str) -> None:
        if self._cluster and dotted.startswith(("consul.", "vault.")):
            if not key.startswith(OPTION):
                self.warnings.append(f"{source}: {dotted} is ignored: only the default cluster can set it")
                return
            block, _, name = dotted.partition(".")
            key = f"{OPTION}{block}.{self._cluster}.{name}"
        if key == "join":
            self.warnings += [f"{source}: {dotted}: {why}" for one in text.split(",") if (why := unsupported_join(one))]
        if key == "join" and key in self._values:
            text = ",".join(dict.fromkeys(filter(None, f"{self._values[key].value},{text}".split(","))))
        is_zero = text == "" or (text == "0" and key == "servers")
        if is_zero and not key.startswith((META, OPTION)):
            return  # as in Nomad, an empty value does not override an earlier file
        if reason := invalid_value("http_host" if key == "bind_addr" else key, text):
            if key.startswith(log.PREFIX):  # Nomad allows more values, and a log is no reason not to start
                self.warnings.append(f"{source}: {dotted} is ignored: it {reason}")
            else:
                self._problems.append(f"{source}: {dotted} {reason}")
            return
        earlier, file = self._values.get(key), source.rpartition(":")[0]
        if earlier and earlier.value != text and key != "join" and earlier.source.startswith(f"{file}:"):
            self.warnings.append(f"{source}: {dotted} overrides the value at {earlier.source}")
        self._values[key] = Setting(value=text, source=source)

    def _chroot_env(self, block: Block) -> None:
        """orch mounts each host directory at its own path in the task."""
        for key, target, line in block.items:
            source = f"{self._files[-1]}:{line}"
            if not isinstance(target, str) or not key.startswith("/") or "," in key:
                self._problems.append(f'{source}: client.chroot_env maps absolute paths, such as "/bin" = "/bin"')
                continue
            if target != key:
                self.warnings.append(f"{source}: client.chroot_env cannot rename {key}; tasks see it at {key}")
            earlier = self._values.get(f"{OPTION}chroot_env")
            joined = ",".join(dict.fromkeys([*(earlier.value.split(",") if earlier else ()), key]))
            self._values[f"{OPTION}chroot_env"] = Setting(value=joined, source=source)

    def _external_plugin(self, name: str, blocks: list[Block], source: str) -> None:
        """The plugin itself validates its `config` block."""
        settings = self._plugins.get(name, ({}, ""))[0]
        for key, value, line in (item for block in blocks for item in block.items):
            inner = _blocks(value)
            if key == "args" and isinstance(value, list) and all(isinstance(one, str) for one in value):
                settings["args"] = value
            elif key == "config" and inner is not None:
                for block in inner:
                    settings["config"] = {**settings.get("config", {}), **_plain(block)}
            else:
                self._problems.append(f'{self._files[-1]}:{line}: plugin "{name}" takes args = [...] and config {{ }}')
        self._plugins[name] = settings, source

    def _ignore(self, dotted: str, source: str) -> None:
        self.warnings.append(f"{source}: {dotted} has no effect in orch{translate.instead(dotted)}")

    def _unknown(self, path: KeyPath, source: str) -> None:
        siblings = set(nomad_keys.children((*nomad_keys.KEYS, *_orch_keys()), path[:-1]))
        near = get_close_matches(path[-1][:60], sorted(siblings), 1)
        hint = f'; did you mean "{near[0]}"?' if near else ""
        self._problems.append(f"{source}: unknown key {'.'.join(path)}{hint}")


def _without_partner(values: Layer) -> Iterator[str]:
    """Warnings for keys that have an effect only together with another key."""
    signals = [key for key in LEAVE_SIGNALS if flag(values, key)]
    if DRAIN not in values:
        yield from (f"{values[key].source}: {key} has no effect without a client.{DRAIN} block" for key in signals)
    elif not signals:
        yield f"{values[DRAIN].source}: client.{DRAIN} has no effect without {' or '.join(LEAVE_SIGNALS)}"
    tls = [values[OPTION + one.name] for one in DOCKER_TLS if OPTION + one.name in values]
    if tls and not DOCKER_ENDPOINT.of(under(values, OPTION)).startswith(("tcp://", "https://")):
        yield f"{tls[0].source}: docker's tls block has no effect unless the daemon's endpoint is tcp://HOST:PORT"


def _orch_keys() -> Iterator[str]:
    """The paths at which a file can set orch's own options."""
    yield from (key for key in AGENT_ONLY if key.startswith("ray."))
    yield "ray.labels.*"
    yield from (f"client.{host_checks.PREFIX}*.{key}" for key in host_checks.KEYS)
    for name in SERVER_OPTIONS:
        yield from (f"server.{name}", *([name] if "." in name else []))
    for name in NODE_OPTIONS:
        first, _, rest = name.partition(".")
        yield from (f"client.{name}", *([name, f"plugin.{first}.config.{rest}"] if rest else []))


def _blocks(value: Value) -> list[Block] | None:
    """A block, or a list of blocks as JSON writes repeated blocks; None for any other value."""
    values = value if isinstance(value, list) else [value]
    blocks = [one for one in values if isinstance(one, Block)]
    return blocks if blocks and len(blocks) == len(values) else None


def _text(value: Value, kind: nomad_keys.Kind | None, *, is_meta: bool) -> str:
    """A value as a setting holds it. Raises: ValueError with the allowed type."""
    if isinstance(value, list):
        if kind in ("scalar", "boolean") or is_meta:
            raise ValueError("a single value, not a list")
        if not all(isinstance(one, str) for one in value):
            raise ValueError("a list of strings")
        return ",".join(map(str, value))
    if isinstance(value, bool):
        if kind in ("scalar", "list"):
            raise ValueError("a string or a number, not a boolean")
        return str(value).lower() if is_meta else str(int(value))
    if kind == "boolean":
        return str(int(SWITCH(str(value))))
    return str(value)


def _plain(value: Value) -> Any:
    """A value as JSON data. Repeated blocks become a list."""
    if isinstance(value, Block):
        grouped: dict[str, list[Any]] = {}
        for item in value.items:
            grouped.setdefault(item.key, []).append(_plain(item.value))
        return {key: found[0] if len(found) == 1 else found for key, found in grouped.items()}
    if isinstance(value, list):
        return [_plain(one) for one in value]
    if isinstance(value, Number):
        return int(value) if value.lstrip("-").isdecimal() else float(value)
    return value
