"""What a server and its ingress send each other on a local socket. An ingress may be of the previous release."""

from __future__ import annotations

import asyncio
from typing import Final, TypeAlias

from msgspec import msgpack

from orch.model.record import Record
from orch.model.serving.endpoint_load import LoadReport
from orch.model.serving.routes import Update

SOCKET: Final = "control.sock"
ERRORS: Final = "errors.log"
"""The process's stderr. Both files are in `Config.directory`."""


class Config(Record, tag=True):
    """The settings of an ingress process, and its first message. Other settings need another process."""

    directory: str
    host: str
    port: int
    version: str = ""
    needs_token: bool = False
    cert_file: str = ""
    key_file: str = ""
    client_ca_file: str = ""
    """If set, callers need a certificate of this CA."""
    public_host: str = ""
    """The host of `ingress.url`, which a reverse proxy may pass on."""


class Retire(Record, tag=True):
    """Release the ports, finish the open requests, and exit."""


class Done(Record, tag=True):
    """The response to `Update` and to `Retire`."""


class Measured(Record, tag=True):
    """Sent every second, and at once when a request finds its endpoint asleep or a replica becomes ready."""

    report: LoadReport


Message: TypeAlias = Config | Update | Retire | Done | Measured
_DECODER: Final[msgpack.Decoder[Message]] = msgpack.Decoder(Message)


def send(writer: asyncio.StreamWriter, message: Message) -> None:
    data = msgpack.encode(message)
    writer.write(len(data).to_bytes(4) + data)


async def receive(reader: asyncio.StreamReader) -> Message:
    """Raises: OSError once the peer has gone."""
    try:
        return _DECODER.decode(await reader.readexactly(int.from_bytes(await reader.readexactly(4))))
    except asyncio.IncompleteReadError:
        raise ConnectionResetError("the connection has closed") from None
