"""A node in this process, whose tasks prepare their packages with the real installers."""

import itertools
import os
import shutil
import subprocess
import sys

from orch.sdk.launch.pins.run_environment import RunEnvironment
from orch.task.packages import installation, layers
from tests.support.packages import make_wheel
from tests.support.projects import write


class Node:
    """Starts tasks with a copy of `upload`. The node's Python has the packages in `site`."""

    def __init__(self, root):
        self.root = root
        self.upload = root / "upload"
        self.site = root / "site-packages"
        self.cache = root / "cache"
        self.wheels = root / "wheels"
        self._numbers = itertools.count()
        self.upload.mkdir()
        make_wheel(self.wheels, "kit", "1.0")

    def start(self, plan, *, is_restart=False):
        """The task's environment."""
        if not is_restart:
            self.local = self.root / f"task-{next(self._numbers)}"
            shutil.copytree(self.upload, self.local / "code")
        os.chdir(self.local / "code")
        os.environ.pop("UV_LINK_MODE", None)
        os.environ["ORCH_PYTHON_CACHE"] = str(self.cache)
        return installation.prepare(plan, sys.executable, self.local)

    def plan(self, script="", **settings):
        """What a submission with these settings and this process's variables sends."""
        program = {"script": ["--", script]} if script else {"command": ["true"]}
        packages = RunEnvironment(self.upload, settings, program, os.environ, uploads_directory=True).packages
        return {key: getattr(packages, key) for key in ("pip", "requirements", "project", "pins")}

    def run(self, script="", **settings):
        return self.start(self.plan(script, **settings))

    def preinstall(self, name, version, needs=()):
        metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
        metadata += "".join(f"Requires-Dist: {need}\n" for need in needs)
        write(self.site, {f"{name}-{version}.dist-info/METADATA": metadata, f"{name}.py": "V = 'preinstalled'"})


def installed(path):
    return layers.versions(path)


def printed(*command):
    return subprocess.check_output(command, text=True).strip()
