"""Package indexes on loopback, with tiny wheels that say where they came from."""

import hashlib
import io
import threading
import zipfile
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PACKAGES = ("tinya", "tinyb", "tinyc")
RELEASES = {"main": ("1.0", "1.5", "2.0", "9.0"), "cpu": ("1.0+cpu", "1.5"), "gpu": ("1.0+gpu", "1.5")}
DEPENDENCIES = {"tinyc": "Requires-Dist: tinydep<2\n"}


def wheel_name(name, version):
    return f"{name}-{version}-py3-none-any.whl"


def wheel(name, version, origin):
    info = f"{name}-{version}.dist-info"
    files = {
        # Python takes cached bytecode for current if the size and the second of the source are unchanged.
        f"{name}.py": f"ORIGIN = '{version} from {origin}'\n" + "\n" * int(version[0]),
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{DEPENDENCIES.get(name, '')}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in [*files, f"{info}/RECORD"])
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for path, text in files.items():
            archive.writestr(zipfile.ZipInfo(path), text)
    return content.getvalue()


class _Handler(BaseHTTPRequestHandler):
    """Serves /TRIAL/INDEX/PACKAGE/[WHEEL]. With addresses of its own, a trial finds nothing in a cache."""

    def do_HEAD(self):
        _, _, index, name, file = [*self.path.replace("%2B", "+").split("/"), ""][:5]
        versions = RELEASES[index] if name in (*PACKAGES, "tinydep") else ()
        wheels = {wheel_name(name, version): wheel(name, version, index) for version in versions}
        links = [f'<a href="{key}#sha256={hashlib.sha256(data).hexdigest()}">{key}</a>' for key, data in wheels.items()]
        body = wheels.get(file, b"") if file else "".join(links).encode()
        self.send_response(200 if body else 404)
        self.send_header("Content-Type", "application/zip" if file else "text/html")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return body

    def do_GET(self):
        self.wfile.write(self.do_HEAD())

    def log_message(self, *_):
        pass


@contextmanager
def serve_indexes():
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
