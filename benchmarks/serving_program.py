"""The replica's program in `benchmarks.serving`. `/stream/COUNT/SECONDS` sends chunks, and any other path 1 kB."""

import asyncio
import os
import re
from collections.abc import AsyncIterator
from contextlib import closing, suppress

PORT = 8000
BODY = b"0123456789" * 100
CHUNK = b"data: %b\n\n" % BODY[:192]
_HEAD = b"HTTP/1.1 200 OK\r\nX-Replica: %b\r\n" % os.environ.get("NOMAD_ALLOC_ID", "none").encode()


async def chunks(path: str) -> AsyncIterator[bytes]:
    count, seconds = path.split("/")[-2:]
    for _ in range(int(count)):
        yield CHUNK
        await asyncio.sleep(float(seconds))


async def _respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError, EOFError):
        while head := (await reader.readuntil(b"\r\n\r\n")).decode().lower():
            if length := re.search(r"content-length: (\d+)", head):
                await reader.readexactly(int(length[1]))
            if "/stream/" in (path := head.split()[1]):
                writer.write(_HEAD + b"Content-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
                async for chunk in chunks(path):
                    writer.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))
                    await writer.drain()
                writer.write(b"0\r\n\r\n")
            else:
                writer.write(_HEAD + b"Content-Length: %d\r\n\r\n%b" % (len(BODY), BODY))
            if "connection: close" in head:
                return


async def _listen() -> None:
    server = await asyncio.start_server(_respond, "0.0.0.0", PORT, backlog=4096)
    print("listening", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(_listen())
