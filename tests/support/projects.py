"""Small projects on disk, and `orch run` in them."""

import os
import subprocess
import sys
import textwrap
import zipfile
from pathlib import Path

from orch.common.run_data.transfer import read_manifest
from orch.sdk.launch.downloads.checkout import Checkout
from orch.sdk.launch.uploads.upload import Upload
from tests.support.transfer_progress import without_progress

BACKEND = """
import pathlib, tomllib, zipfile

def _wheel(directory, files):
    project = tomllib.loads(pathlib.Path("pyproject.toml").read_text())["project"]
    name = project["name"] + "-1.0"
    needs = "".join(f"Requires-Dist: {one}\\n" for one in project.get("dependencies", ()))
    with zipfile.ZipFile(f"{directory}/{name}-py3-none-any.whl", "w") as wheel:
        for path, text in files.items():
            wheel.writestr(path, text)
        wheel.writestr(f"{name}.dist-info/METADATA", f"Metadata-Version: 2.1\\nName: {project['name']}\\nVersion: 1.0\\n{needs}")
        wheel.writestr(f"{name}.dist-info/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n")
        wheel.writestr(f"{name}.dist-info/RECORD", "")
    return f"{name}-py3-none-any.whl"

def build_wheel(directory, *_, **__):
    return _wheel(directory, {one.name: one.read_text() for one in pathlib.Path("src").glob("*.py")})

def build_editable(directory, *_, **__):
    return _wheel(directory, {pathlib.Path.cwd().name + ".pth": str(pathlib.Path("src").resolve())})
"""  # noqa: E501
"""A build backend without dependencies, so that no test needs an index."""


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(textwrap.dedent(text))


def package(root, name, code, dependencies=()):
    """A project with the `src` layout."""
    build = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    project = f'[project]\nname = "{name}"\nversion = "1.0"\ndependencies = {list(dependencies)}\n'
    project += 'requires-python = ">=3.9"\n'  # or a lock would depend on the first Python in PATH
    write(root, {"pyproject.toml": project + build, "backend.py": BACKEND, f"src/{name}.py": code})


def wheel(directory, code):
    """The package `tiny`, with a console script and a `.pth` file."""
    directory.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(directory / "tiny-1.0-py3-none-any.whl", "w") as made:
        made.writestr("tiny.py", f"{code}\ndef main():\n    import runpy, sys\n    runpy.run_path(sys.argv[1])\n")
        made.writestr("tiny.pth", "import os; os.environ['TINY_PTH'] = 'ran'\n")
        made.writestr("tiny-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1.0\n")
        made.writestr("tiny-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        made.writestr("tiny-1.0.dist-info/entry_points.txt", "[console_scripts]\ntinyrun = tiny:main\n")
        made.writestr("tiny-1.0.dist-info/RECORD", "")


def cli(running, directory, *words, env=None, timeout=300, stdin=None):
    variables = {"ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token, **(env or {})}
    done = subprocess.run(
        [Path(sys.executable).with_name("orch"), *words],
        cwd=directory, env={**os.environ, **variables}, capture_output=True, text=True, timeout=timeout, input=stdin,
    )  # fmt: skip
    done.stderr = without_progress(done.stderr)
    return done


class Chunks:
    """A store in memory, which counts the bytes that pass."""

    def __init__(self):
        self.contents = {}
        self.put_bytes = 0
        self.fetched = []

    def reserve(self, chunks, sent_bytes):
        return [digest for digest, _ in chunks if digest not in self.contents]

    def put(self, digest, content):
        self.put_bytes += len(content)
        self.contents[digest] = content

    def prepare(self, digests):
        pass

    def get(self, digest):
        self.fetched.append(digest)
        return self.contents[digest]


def uploaded(tree, store, files=None, top=b"local/code/"):
    """The entries of an upload below `top`, by name."""
    entries = read_manifest(store, Upload({}, files or {}, tree).send(store)).entries
    return {os.fsdecode(entry.path.removeprefix(top)): entry for entry in entries if entry.path.startswith(top)}


def write_upload(tree, directory, files=None):
    """Write an upload as a task's `local`."""
    store = Chunks()
    Checkout(directory, "job").apply(store, uploaded(tree, store, files, b"local/"), {})


def release(directory, name, version, needs=()):
    """A wheel whose module has its version as `V`."""
    directory.mkdir(parents=True, exist_ok=True)
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    with zipfile.ZipFile(directory / f"{name}-{version}-py3-none-any.whl", "w") as made:
        made.writestr(f"{name}.py", f"V = {version!r}")
        info = f"{name}-{version}.dist-info"
        made.writestr(f"{info}/METADATA", metadata + "".join(f"Requires-Dist: {need}\n" for need in needs))
        made.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        made.writestr(f"{info}/RECORD", "")


def git(root, *words):
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    return subprocess.check_output(["git", *identity, *words], cwd=root, text=True).strip()


def backdate(root):
    """Make sure that the next change of any path gives it another stamp, even within the file system's tick."""
    for path in (root, *root.rglob("*")):
        os.utime(path, (1, 1))
