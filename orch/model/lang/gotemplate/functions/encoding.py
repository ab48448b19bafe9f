"""Functions that write and read formats, and hashes."""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
from collections.abc import Callable, Mapping
from typing import Final

from orch.model.lang.gotemplate.formats.json_text import read_json, write_json
from orch.model.lang.gotemplate.formats.spew import dump, spew_printf
from orch.model.lang.gotemplate.formats.toml_text import write_toml
from orch.model.lang.gotemplate.formats.yaml_text import read_yaml, write_yaml
from orch.model.lang.gotemplate.nodes import TemplateError
from orch.model.lang.gotemplate.quoting import from_bytes, to_bytes
from orch.model.lang.gotemplate.signature import Function, go

_STANDARD: Final = b"+/"
_IN_ADDRESSES: Final = b"-_"


class DecodeError(TemplateError):
    """A string is not valid base64 or base32 from the byte at `offset` on."""

    def __init__(self, encoding: str, offset: int) -> None:
        problem = f"the string is not valid {encoding}"
        super().__init__(f"{problem}: check the characters and the padding from byte offset {offset} on", problem)
        self.encoding, self.offset = encoding, offset


def decode_base64(text: str, signs: bytes = _STANDARD) -> str:
    """Raises: DecodeError."""
    data = to_bytes(text).replace(b"\r", b"").replace(b"\n", b"")
    try:
        if data.count(b"=") > 2 or any(char in data for char in {*b"+/-_"} - {*signs}):
            raise binascii.Error
        return from_bytes(base64.b64decode(data, signs, validate=True))
    except binascii.Error, ValueError:
        raise DecodeError("base64", _wrong_place(to_bytes(text), signs)) from None


def _wrong_place(data: bytes, signs: bytes) -> int:
    known = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789\r\n" + signs)
    return next((at for at, byte in enumerate(data) if byte not in known), len(data) // 4 * 4)


def hexdigest(name: str) -> Callable[[str], str]:
    """The function for one hash."""
    return lambda text: hashlib.new(name, to_bytes(text), usedforsecurity=False).hexdigest()


ENCODING: Final[Mapping[str, Function]] = {
    "base64Decode": go("string -> string", decode_base64),
    "base64Encode": go("string -> string", lambda text: base64.b64encode(to_bytes(text)).decode()),
    "base64URLDecode": go("string -> string", lambda one: decode_base64(one, _IN_ADDRESSES)),
    "base64URLEncode": go("string -> string", lambda text: base64.urlsafe_b64encode(to_bytes(text)).decode()),
    "hmacSHA256Hex": go(
        "string, string -> string", lambda a, b: hmac.new(to_bytes(b), to_bytes(a), "sha256").hexdigest()
    ),
    "md5sum": go("string -> string", hexdigest("md5")),
    "parseJSON": go("string -> any", lambda text: read_json(text) if text else {}),
    "parseYAML": go("string -> any", lambda text: read_yaml(text) if text else {}),
    "sha256Hex": go("string -> string", hexdigest("sha256")),
    "spew_dump": go("...any -> string", lambda *values: ""),
    "spew_printf": go("string, ...any -> string", lambda pattern, *values: ""),
    "spew_sdump": go("...any -> string", dump),
    "spew_sprintf": go("string, ...any -> string", spew_printf),
    "toJSON": go("any -> string", write_json),
    "toJSONPretty": go("any -> string", lambda value: write_json(value, indent=True)),
    "toTOML": go("any -> string", lambda value: write_toml(value).strip()),
    "toUnescapedJSON": go("any -> string", lambda value: write_json(value, html=False)),
    "toUnescapedJSONPretty": go("any -> string", lambda value: write_json(value, indent=True, html=False)),
    "toYAML": go("any -> string", lambda value: write_yaml(value).strip()),
}
