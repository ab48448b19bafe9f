"""Computes the cluster's layer of settings from the stored layer and what the operator passed. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Final

from orch.actors.hosts.survey import CLUSTER_WIDE, PROTECTIONS
from orch.config.files import Layer, Setting
from orch.config.files.joins import with_region_joins
from orch.config.files.layers import (
    ACL,
    HOST_ONLY,
    OPTION,
    ROLES,
    SERVER_OPTION,
    flag,
    incomplete,
    is_agent_only,
    parser_of,
    redacted,
)
from orch.config.settings.stored import StoredSettings
from orch.formats.settings import option_values
from orch.model.errors import UserError
from orch.model.options.kinds import is_true
from orch.task.pasting import shell_word

KEYRING: Final = f"{SERVER_OPTION}keyring_file"


@dataclass(frozen=True, kw_only=True)
class Changes:
    """What one `orch up` names. Every other setting keeps its stored value."""

    flags: Layer = field(default_factory=dict)
    config_paths: tuple[str, ...] = ()
    """Files and directories. Naming a path again replaces everything that it set before."""
    unset: tuple[str, ...] = ()
    """Settings, or prefixes such as `host_volume.data`, that return to their defaults."""
    is_new: bool = False
    skips_invalid_hosts: bool = False

    @property
    def names_settings(self) -> bool:
        """Whether any stored setting may change."""
        return bool(self.flags or self.config_paths or self.unset)


def newest(copies: Iterable[StoredSettings]) -> StoredSettings | None:
    """The current copy. A server that missed a change cannot drop a protection that another copy has."""
    ordered = sorted(copies, key=lambda copy: (copy.revision, copy.written_at))
    if not ordered:
        return None
    kept = {key: one for copy in ordered for key, one in copy.values.items() if key in PROTECTIONS}
    last = ordered[-1]
    return StoredSettings(revision=last.revision, written_at=last.written_at, values={**kept, **last.values})


def cluster_part(files: Layer) -> tuple[dict[str, Setting], list[str]]:
    """The settings of `-config` files that can apply to every host, and a warning for each of the others."""
    kept, warnings = {}, []
    for key, one in with_region_joins(files, has_agent=False).items():
        if key not in HOST_ONLY and not is_agent_only(key):
            kept[key] = one
        elif key not in ROLES or not is_true(one.value):
            place = "for `orch agent`" if is_agent_only(key) else "in that host's /etc/orch"
            warnings.append(f"{one.source}: {key} describes one host, so `orch up -config` ignores it; set it {place}")
    return kept, warnings


def apply(stored: Layer, files: Layer, changes: Changes, hosts: Mapping[str, Layer]) -> tuple[Layer, list[str]]:
    """The new cluster layer, and warnings. `hosts` has each host's own layer; `config_paths` must be absolute.

    Raises: UserError if security would be weakened without an explicit flag, or if the hosts' files conflict.
    """
    layer = {key: one for key, one in stored.items() if not _is_from(one, changes.config_paths)}
    for name in changes.unset:
        layer = {key: one for key, one in layer.items() if not _covers(name, key)}
    layer |= {**files, **changes.flags}
    warnings = [
        f"-unset {name}: no such setting is stored; `orch config show` lists the settings"
        for name in changes.unset
        if not any(_covers(name, key) for key in stored)
    ]
    warnings += option_values.respell(into=layer)
    for label, own in hosts.items():
        warnings += _adopt(label, own, changes.flags, into=layer)
    warnings += _overridden(changes.flags, hosts)
    warnings += _still_set(changes.unset, hosts)
    for block, main in (("tls.", "tls.http"), ("audit.", "audit.enabled")):
        named = [key for key in changes.flags if key.startswith(SERVER_OPTION + block) and key not in PROTECTIONS]
        if named and flag(layer, SERVER_OPTION + main) is False:
            warnings.append(f"{', '.join(map(_name, named))}: stored, but unused until -server-option {main}=1")
    if problems := [*_weakened(stored, layer, changes.flags), *incomplete(layer)]:
        raise UserError("\n".join(problems))
    return layer, warnings


def _is_from(setting: Setting, paths: tuple[str, ...]) -> bool:
    file = PurePath(setting.source.rpartition(":")[0])
    return str(file) in paths or str(file.parent) in paths


def _adopt(label: str, own: Layer, flags: Layer, *, into: dict[str, Setting]) -> Iterator[str]:
    """Take a host's cluster-wide settings into the cluster layer; yields warnings."""
    for key in (one for one in (*CLUSTER_WIDE, KEYRING) if one in own):
        source = f"host {label}, {own[key].source}"
        adopted = Setting(value=own[key].value, source=source)
        if key == KEYRING and key in flags and flags[key].value != adopted.value:
            yield f"{source}: this host keeps the keyring file {adopted.value} despite -keyring-file; change it there"
        if key not in PROTECTIONS:
            if into.setdefault(key, adopted).value != adopted.value and key == "region":
                raise UserError(f'{source}: the region is "{into[key].value}", according to {into[key].source}')
        elif flag(own, key) and flag(flags, key) is False:
            raise UserError(f"{_flag_for(key)} contradicts {source}: change that file first")
        elif flag(own, key) and not flag(into, key):
            into[key] = adopted
        elif not flag(own, key) and flag(into, key):
            yield f"{source}: {_name(key)} stays on for the whole cluster; {_flag_for(key)} turns it off"


def _overridden(flags: Layer, hosts: Mapping[str, Layer]) -> Iterator[str]:
    """A warning for each flag that has no effect on some hosts. `_adopt` covers the cluster-wide settings."""
    for key, given in flags.items():
        if not given.source.startswith("flag ") or key in (*CLUSTER_WIDE, KEYRING) or is_agent_only(key):
            continue
        labels = [label for label, own in hosts.items() if key in own and _differ(key, own[key].value, given.value)]
        if labels:
            own, more = hosts[labels[0]][key], f" and {len(labels) - 1} more" if labels[1:] else ""
            yield (
                f"{given.source.removeprefix('flag ')} has no effect on host {labels[0]}{more}: {own.source} sets "
                f'{_name(key).removeprefix(OPTION)} to "{redacted(key, own.value)}"; change the setting there'
            )


def _still_set(unset: Iterable[str], hosts: Mapping[str, Layer]) -> Iterator[str]:
    """A warning for each `-unset` of a setting that some hosts have themselves."""
    for name in unset:
        kept = {label: one for label, own in hosts.items() for key, one in own.items() if _covers(name, key)}
        if kept:
            first, *others = kept
            more = f" and {len(others)} more" if others else ""
            yield f"-unset {name} has no effect on host {first}{more}: remove the setting from {kept[first].source}"


def _covers(name: str, key: str) -> bool:
    return key == name or key.startswith(f"{name}.")


def _differ(key: str, first: str, second: str) -> bool:
    """Two spellings of one value, such as `1` and `true`, do not differ."""
    parse = parser_of(key) or str
    try:
        return bool(parse(first) != parse(second))
    except ValueError:
        return first != second


def _weakened(before: Layer, after: Layer, flags: Layer) -> Iterator[str]:
    for key in PROTECTIONS:
        if flag(before, key) and not flag(after, key) and key not in flags:
            yield f"these settings would turn off {_name(key)}; if that is intended, add {_flag_for(key)}"
    old, new = (layer[KEYRING].value if KEYRING in layer else "" for layer in (before, after))
    if old and old != new and KEYRING not in flags:
        yield (
            f"these settings would stop using the keyring file {old}; if that is intended, "
            f"add -keyring-file={shell_word(new)}"
        )


def _name(key: str) -> str:
    return "acl.enabled" if key == ACL else key.removeprefix(SERVER_OPTION)


def _flag_for(key: str) -> str:
    return "-acl=false" if key == ACL else f"-server-option {_name(key)}=0"
