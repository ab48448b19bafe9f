"""A bucket on loopback."""

from __future__ import annotations

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

DATE = "Mon, 02 Mar 2026 04:10:07 GMT"


class Bucket(BaseHTTPRequestHandler):
    """The part of the XML API that S3 and GCS share."""

    def respond(self):
        objects, url = self.server.objects, urlsplit(self.path)
        key, query = unquote(url.path).removeprefix("/ml/"), parse_qs(url.query, keep_blank_values=True)
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.server.logins.add(self.headers.get("Authorization", "").partition("/")[0])
        if self.server.is_denied:
            return self.reply(403, b"<Error><Code>ExpiredToken</Code></Error>")
        if "uploads" in query:
            return self.reply(200, b"<Result><UploadId>1</UploadId></Result>")
        if self.command == "POST" and "uploadId" in query:
            return self.reply(200, b"<Result><ETag>1</ETag></Result>")
        if self.command == "PUT":  # a whole object, or the only part of an upload
            objects[key] = body
            return self.reply(200)
        if "delete" in query:
            key = body.decode().partition("<Key>")[2].partition("</Key>")[0]
            del objects[key]
            return self.reply(200, f"<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>".encode())
        if "list-type" in query:
            entry = "<Contents><Key>{}</Key><Size>1</Size><LastModified>2026-03-02T04:10:07Z</LastModified></Contents>"
            listed = "".join(entry.format(one) for one in objects if one.startswith(query["prefix"][0]))
            return self.reply(200, f"<ListBucketResult>{listed}</ListBucketResult>".encode())
        if key not in objects:
            return self.reply(404)
        return self.reply(200, objects.pop(key)[:0] if self.command == "DELETE" else objects[key])

    def reply(self, status, body=b""):
        self.send_response(status)
        for name, value in (("Content-Length", len(body)), ("ETag", '"1"'), ("Last-Modified", DATE)):
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_):
        pass


@pytest.fixture
def bucket():
    with ThreadingHTTPServer(("127.0.0.1", 0), Bucket) as server:
        server.objects, server.logins, server.is_denied = {}, set(), False
        server.options = {"archive.endpoint": f"http://127.0.0.1:{server.server_port}"}
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server
        server.shutdown()


def key_file(directory, key_id):
    (directory / "key.json").write_text(json.dumps({"AccessKeyId": key_id, "SecretAccessKey": "secret"}))
    return {"archive.credentials_file": str(directory / "key.json")}
