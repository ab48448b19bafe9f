"""Paths and URLs."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote as escape
from urllib.parse import unquote as unescape

from orch.lang.gotemplate.errors import ArgumentError
from orch.lang.gotemplate.nodes import TemplateError
from orch.lang.gotemplate.quoting import to_bytes
from orch.lang.gotemplate.signature import Function, go
from orch.lang.gotemplate.values import type_name
from orch.lang.quoting import quoted

_SCHEME: Final = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*):(.*)", re.DOTALL)
_SAFE: Final = "$&+,/:;=@!'()*~"
_KEYS: Final = ("scheme", "userinfo", "host", "path", "query", "opaque", "fragment")


def clean(path: str) -> str:
    """Without `.`, `..` and double slashes."""
    cleaned = posixpath.normpath(path) if path else "."
    return cleaned[1:] if cleaned.startswith("//") else cleaned


def _base(path: str) -> str:
    return path.rstrip("/").rpartition("/")[2] or ("/" if path else ".")


def _directory(path: str) -> str:
    return clean(path[: path.rfind("/") + 1])


def _extension(path: str) -> str:
    name = path.rpartition("/")[2]
    return name[name.rindex(".") :] if "." in name else ""


# --- URLs -------------------------------------------------------------------------------------------------------------


def _reject(text: str, problem: str) -> TemplateError:
    return TemplateError(f"{quoted(text)} is not a valid URL: {problem}")


def _plain(text: str, whole: str) -> str:
    """Percent-decode a part. Raises: TemplateError."""
    if wrong := re.search(r"%(?![0-9a-fA-F]{2}).{0,2}", text, re.DOTALL):
        raise _reject(whole, f"{quoted(wrong[0])} is not an escape; write %25 for a percent sign")
    return unescape(text, errors="surrogateescape")


def parse_address(text: str) -> dict[str, Any]:
    """The parts of a URL by name. Raises: TemplateError."""
    if re.search(r"[\x00-\x1f\x7f]", text):
        raise _reject(text, "a URL cannot contain a control character")
    rest, _, fragment = text.partition("#")
    found = dict.fromkeys((*_KEYS, "hostname"), "")
    found["fragment"] = _plain(fragment, text)
    if split := _SCHEME.fullmatch(rest):
        found["scheme"], rest = split[1].lower(), split[2]
    elif rest.startswith(":"):
        raise _reject(text, "there is no scheme, such as https, before the colon")
    rest, _, found["query"] = rest.partition("?")
    if found["scheme"] and not rest.startswith("/"):
        return {**found, "opaque": rest}
    if not found["scheme"] and ":" in rest.partition("/")[0]:
        raise _reject(text, "the part before the first colon is not a valid scheme")
    if rest.startswith("//") and (found["scheme"] or not rest.startswith("///")):
        authority, slash, path = rest[2:].partition("/")
        found |= _authority(authority, text)
        rest = slash + path
    found["path"] = _plain(rest, text)
    return found


def _authority(text: str, whole: str) -> dict[str, str]:
    user, at, host = text.rpartition("@")
    name, colon, port = host.rpartition(":") if not host.endswith("]") else (host, "", "")
    if colon and not re.fullmatch(r"[0-9]*", port):
        raise _reject(whole, f"the port {quoted(port)} is not a number")
    if wrong := re.search(r'[ "<>^`{|}\\]', host):
        raise _reject(whole, f"a host name cannot contain {quoted(wrong[0])}")
    hostname = (name if colon else host).removeprefix("[").removesuffix("]")
    return {"userinfo": _user(user, whole) if at else "", "host": host, "hostname": hostname}


def _user(text: str, whole: str) -> str:
    name, colon, password = text.partition(":")
    return ":".join(
        escape(to_bytes(_plain(one, whole)), safe="$&+,;=~") for one in ([name, password] if colon else [name])
    )


def join_address(parts: Mapping[str, Any]) -> str:
    """Build a URL from its parts. Raises: TemplateError."""
    for key in _KEYS:
        if key in parts and type_name(parts[key]) != "string":
            raise ArgumentError(f"a string under the key {quoted(key)}", parts[key])
    scheme, user, host, path, query, opaque, fragment = (str(parts.get(key, "")) for key in _KEYS)
    text = f"{scheme}:" if scheme else ""
    if opaque:
        text += opaque
    else:
        if scheme or host or user:
            text += ("//" if host or path or user else "") + (f"{_user(user, user)}@" if user else "") + host
        if path and path[0] != "/" and host:
            text += "/"
        if not text and ":" in path.partition("/")[0]:
            text += "./"
        text += escape(to_bytes(path), safe=_SAFE)
    return (
        text + (f"?{query}" if query else "") + (f"#{escape(to_bytes(fragment), safe=_SAFE + '?')}" if fragment else "")
    )


PATHS: Final[Mapping[str, Function]] = {
    **{
        name: go("string -> string", run)
        for names, run in (
            (("base", "osBase"), _base),
            (("clean", "osClean"), clean),
            (("dir", "osDir"), _directory),
            (("ext", "osExt"), _extension),
        )
        for name in names
    },
    "isAbs": go("string -> bool", lambda path: path.startswith("/")),
    "osIsAbs": go("string -> bool", lambda path: path.startswith("/")),
    "urlJoin": go("map[string]any -> string", lambda parts: join_address(parts or {})),
    "urlParse": go("string -> any", parse_address),
}
