"""A bucket on loopback."""

from __future__ import annotations

import base64
import json
import re
import threading
from hashlib import md5, sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit

import pytest

DATE = "Mon, 02 Mar 2026 04:10:07 GMT"
ENTRY = (
    "<Contents><Key>{}</Key><Size>{}</Size><ETag>{}</ETag><LastModified>2026-03-02T04:10:07Z</LastModified></Contents>"
)


def e_tag(content):
    return f'"{md5(content).hexdigest()}"'


class Bucket(BaseHTTPRequestHandler):
    """The part of the XML API that S3 and GCS share."""

    def respond(self):
        objects, url = self.server.objects, urlsplit(self.path)
        key, query = unquote(url.path).removeprefix("/ml/"), parse_qs(url.query, keep_blank_values=True)
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        self.server.logins.add(self.headers.get("Authorization", "").partition("/")[0])
        if self.headers["Host"].startswith("ml."):
            key = key.removeprefix("/")
        elif "paths" in self.server.lacks:
            return self.reply(400, b"<Error><Code>PathStyleRequestNotAllowed</Code></Error>")
        if self.server.is_denied:
            return self.reply(403, b"<Error><Code>ExpiredToken</Code></Error>")
        if "uploads" in query:
            return self.reply(200, b"<Result><UploadId>1</UploadId></Result>")
        if self.command == "POST" and "uploadId" in query:
            return self.reply(200, b"<Result><ETag>1</ETag></Result>")
        if self.command == "PUT":  # a whole object, or the only part of an upload
            return self.put(key, body)
        if "delete" in query:  # as in some compatible stores
            return self.reply(501, b"<Error><Code>NotImplemented</Code></Error>")
        if "list-type" in query:
            listed = "".join(
                ENTRY.format(name, len(objects[name]), e_tag(objects[name])) for name in self.listed(query)
            )
            return self.reply(200, f"<ListBucketResult>{listed}</ListBucketResult>".encode())
        if key not in objects:
            return self.reply(404)
        return self.reply(200, objects.pop(key)[:0]) if self.command == "DELETE" else self.get(key)

    def get(self, key):
        content = self.server.objects[key]
        if self.headers.get("If-Match", e_tag(content)) != e_tag(content) and "conditions" not in self.server.lacks:
            return self.reply(412, b"<Error><Code>PreconditionFailed</Code></Error>")
        headers = {"ETag": e_tag(content)}
        wanted = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", ""))
        if self.command == "GET":
            if rejection := self.server.rejection(key, int(wanted[1]) if wanted else 0):
                return self.reply(rejection[0], f"<Error><Code>{rejection[1]}</Code></Error>".encode())
            self.server.reads.append((key, int(wanted[1])) if wanted else key)
        if key in self.server.zipped:  # GCS may ignore the range of such an object
            return self.reply(200, content, {**headers, "Content-Encoding": "gzip"})
        if not wanted:
            return self.reply(200, content)
        headers["Content-Range"] = f"bytes {wanted[1]}-{wanted[2]}/{len(content)}"
        return self.reply(206, content[int(wanted[1]) : int(wanted[2]) + 1], headers)

    def put(self, key, body):
        headers, server = self.headers, self.server
        checksum = headers.get("x-amz-checksum-sha256") or headers.get("Content-MD5")
        is_conditional = headers.get("If-None-Match") == "*" or headers.get("x-goog-if-generation-match") == "0"
        server.checksums.append(checksum)
        if checksum and "checksums" in server.lacks:
            return self.reply(400, b"<Error><Code>InvalidArgument</Code></Error>")
        if is_conditional and "conditions" in server.lacks:
            return self.reply(501, b"<Error><Code>NotImplemented</Code></Error>")
        received = body + b"!" if server.damages else body
        if checksum and base64.b64decode(checksum) not in (sha256(received).digest(), md5(received).digest()):
            return self.reply(400, b"<Error><Code>BadDigest</Code></Error>")
        if is_conditional and key in server.objects:
            return self.reply(412, b"<Error><Code>PreconditionFailed</Code></Error>")
        server.objects[key] = received
        return self.reply(200)

    def listed(self, query):
        prefix, after = (query.get(name, [""])[0] for name in ("prefix", "start-after"))
        keys = [key for key in self.server.objects if key.startswith(prefix) and key > after]
        return keys if "order" in self.server.lacks else sorted(keys)

    def reply(self, status, body=b"", headers=()):
        self.send_response(status)
        usual = {"Content-Length": len(body), "ETag": e_tag(body), "Last-Modified": DATE}
        for name, value in (usual | dict(headers)).items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 64


@pytest.fixture
def bucket():
    """`reads` has each key that was served, with the start of a range. `rejection` may give a status and a code."""
    with Server(("127.0.0.1", 0), Bucket) as server:
        server.objects, server.logins, server.is_denied = {}, set(), False
        server.checksums, server.lacks, server.damages = [], set(), False
        server.reads, server.zipped, server.rejection = [], set(), lambda key, start: None
        server.options = {"archive.endpoint": f"http://127.0.0.1:{server.server_port}"}
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server
        server.shutdown()


def key_file(directory, key_id):
    (directory / "key.json").write_text(json.dumps({"AccessKeyId": key_id, "SecretAccessKey": "secret"}))
    return {"archive.credentials_file": str(directory / "key.json")}
