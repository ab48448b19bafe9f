"""Small wheels, an index on loopback, and the task's launcher without a cluster."""

import base64
import contextlib
import functools
import http.server
import json
import os
import subprocess
import sys
import threading
import zipfile

from uv import find_uv_bin

from orch.task import entry


def make_wheel(directory, name, version, *, origin="", needs=(), python=""):
    """A package whose `V`, and whose console script of the same name, give its version and origin."""
    info = f"{name}-{version}.dist-info"
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    metadata += f"Requires-Python: {python}\n" * bool(python)
    files = {
        f"{name}/__init__.py": f"V = {f'{version} {origin}'.strip()!r}\ndef main():\n    print(V)\n",
        f"{info}/METADATA": metadata + "".join(f"Requires-Dist: {need}\n" for need in needs),
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
    }
    files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in [*files, f"{info}/RECORD"])
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / f"{name}-{version}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for member, text in files.items():
            wheel.writestr(zipfile.ZipInfo(member), text)
    return path


class _Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.server.login and self.headers["Authorization"] != f"Basic {self.server.login}":
            self.send_error(401)
        else:
            super().do_GET()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serving(directory, login=""):
    """The URL of a directory. A subdirectory with one directory for each package is an index."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(_Handler, directory=directory)) as server:
        server.login = base64.b64encode(login.encode()).decode()
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def launch(plan, local, env):
    """Start a plan in `local/code`, with pipes."""
    (local / "code").mkdir(parents=True, exist_ok=True)
    variables = {"PATH": os.defpath, "NOMAD_TASK_DIR": local, "ORCH_UV": find_uv_bin(), **env}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [sys.executable, entry.__file__, json.dumps(plan)]
    return subprocess.Popen(command, cwd=local / "code", env=variables, text=True, **pipes)
