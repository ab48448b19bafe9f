"""A probe presents its region's certificate, and checks the name in the certificate of the other region."""

import asyncio

import msgspec
import pytest

from orch.common.protocols.region_messages import Hello
from orch.model.errors import UserError
from orch.model.regions.federation import PROTOCOL
from orch.server.api.connections.tls import files_of, open_context
from orch.server.regions.credentials import read_credentials
from orch.server.regions.probe import probe
from tests.support.certificates import make, server_options


async def test_a_server_that_demands_a_certificate_is_believed_only_for_its_own_region(tmp_path):
    async def respond(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + msgspec.json.encode(Hello(region=claims.pop(0), protocol=PROTOCOL)))
        writer.close()

    make(tmp_path, "-server")
    settings, claims = {**server_options(tmp_path), "region": "global"}, ["global", "eu"]
    credentials = read_credentials(settings)
    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=open_context(files_of(settings))) as listener:
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        assert (await probe(address, address, credentials, settings)).region == "global"
        with pytest.raises(UserError, match=r"lacks the name server\.eu\.nomad"):
            await probe(address, address, credentials, settings)
        with pytest.raises(UserError, match="cannot be loaded"):
            await probe(address, address, credentials, {**settings, "tls.key_file": str(tmp_path / "missing")})
