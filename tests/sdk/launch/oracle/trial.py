"""Runs a case locally and through orch, and records what a user can see of each side."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import uuid
from contextlib import suppress
from pathlib import Path

from uv import find_uv_bin

from tests.sdk.launch.oracle import probe
from tests.sdk.launch.oracle.features.pins import install
from tests.sdk.launch.oracle.judge import Result, judge
from tests.sdk.launch.oracle.testbed import POETRY

TOOL_SETTINGS = {
    "LANG": "C.UTF-8",
    "ORCH_CONTEXT": "none",
    "UV_PYTHON": sys.executable,
    "UV_PYTHON_DOWNLOADS": "never",
    "POETRY_KEYRING_ENABLED": "false",
    **{
        f"GIT_{role}_{key}": value
        for role in ("AUTHOR", "COMMITTER")
        for key, value in {"NAME": "test", "EMAIL": "test@example.com", "DATE": "1700000000 +0000"}.items()
    },
}


class InvalidCase(Exception):
    """The case does not work locally, which is a fault of its generator."""


def try_case(bed, case):
    """The faults, and orch's messages."""
    trial = Trial(bed, case)
    try:
        trial.build()
        before = probe.tree(trial.project)
        local = trial.run_locally()
        faults, messages = [], []
        for number in range(case.option("runs", 1)):
            remote = trial.run_with_orch()
            faults += [fault._replace(run=number + 1) for fault in judge(case, before, local, remote)]
            messages += remote.messages
        return faults, messages
    finally:
        shutil.rmtree(trial.root)


def _probe_source(program):
    """Only the functions that the program needs, since orch takes time to analyse each function."""
    imports, *functions = Path(probe.__file__).read_text().split("\n\n\n")
    needed = ""
    for function in reversed(functions):
        name = re.match(r"def (\w+)", function)[1]
        if f"{name}(" in program + needed:
            needed = f"\n{function}\n{needed}"
    return imports + needed


class Trial:
    def __init__(self, bed, case):
        self.bed, self.case = bed, case
        self.unique = f"oracle-{uuid.uuid4().hex[:12]}"
        self.root = bed.root / self.unique
        self.home = self.root / "home"
        self.project = self.home / "project"
        self.mount = self.root / "data"
        self.env = {
            **TOOL_SETTINGS,
            "PATH": f"{Path(sys.executable).parent}:{os.defpath}",
            "HOME": str(self.home),
            "TMPDIR": str(self.home / "tmp"),
            "XDG_CACHE_HOME": str(self.root / "cache"),
            "UV_DEFAULT_INDEX": "@INDEX@/main",
            **case.merged("shell_env"),
            **case.settings.get("secrets", {}),
        }

    def fill(self, value):
        values = {
            "VOLUME": self.mount, "INDEX": f"{self.bed.indexes}/{self.unique}", "UNIQUE": self.unique,
            "UV": find_uv_bin(), "POETRY": POETRY,
        }  # fmt: skip
        return json.loads(re.sub("@([A-Z]+)@", lambda match: str(values[match[1]]), json.dumps(value)))

    def build(self):
        (self.home / "tmp").mkdir(parents=True)
        files, commands = install(self.case, self.case.files)
        files["probe.py"] = _probe_source(files["main.py"] + files.get("tasks.py", ""))
        for name, content in files.items():
            path = self.project / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else self.fill(content).encode())
        if script := "\n".join([*commands, *self.case.all("setup")]):
            done = self.execute(["sh", "-ec", script], self.env)
            if done["code"]:
                raise InvalidCase(done["stdout"] + done["stderr"])
        self.home.rename(self.root / "original")
        self.is_fresh = False
        self.fresh_copy()

    def fresh_copy(self):
        if not self.is_fresh:
            probe.remove(self.home)
            subprocess.run(["cp", "-a", self.root / "original", self.home], check=True)
            self.is_fresh = True

    def fill_volume(self, directory):
        directory.mkdir(exist_ok=True)
        for path in directory.iterdir():
            probe.remove(path)
        for name, text in self.case.merged("volume").items():
            probe.write(directory / name, text)
        for path in (directory, *directory.rglob("*")):
            path.chmod(0o777)

    def execute(self, command, env, given=None, is_warm=False):
        self.is_fresh = False
        return self.bed.execute(
            command=self.fill(command), env=self.fill(env), input=given and given._asdict(), is_warm=is_warm,
            directory=str(self.project), scratch=str(self.root),
        )  # fmt: skip

    def run_locally(self):
        """Each item alone in a fresh copy, with the volume and the variables that the run provides."""
        result = Result()
        given = self.case.option("input")
        python = self.home / "venv/bin/python"
        command = [str(python)] if python.exists() else [sys.executable, "-S"]
        self.fill_volume(self.mount)
        for item in self.case.items:
            self.fresh_copy()
            env = self.env | self.case.settings.get("env", {}) | {"ORCH_ARRAY_INDEX": str(item)}
            done = self.execute(
                [*command, "main.py", *self.case.all("arguments")], env, given and given._replace(delay=0)
            )
            self.remove_leftovers()
            self.record(done, result)
            if item not in result.seen:
                raise InvalidCase(done["stderr"])
            result.item_trees[item] = result.tree
        result.volume = probe.tree(self.mount)
        shutil.rmtree(self.mount)
        return result

    def remove_leftovers(self):
        probe.remove(f"/dev/shm/{self.unique}")
        with socket.socket(socket.AF_UNIX) as connection, suppress(ConnectionError):
            connection.connect("\0" + self.unique)
            connection.recv(1)

    def record(self, done, result):
        for line in done["stdout"].splitlines():
            seen = json.loads(line.removeprefix("seen ")) if line.startswith("seen {") else None
            if seen and seen["item"] not in result.seen:
                result.seen[seen["item"]] = seen
            else:
                result.stdout.append(line)
        result.code = max(result.code, done["code"]) if result.code else done["code"]
        result.messages += done["stderr"].splitlines()
        result.unread = done["unread"]
        result.tree = probe.tree(self.project)

    def orch(self, command, given=None):
        env = self.env | {"ORCH_ADDR": self.bed.address}
        return self.execute(command, env, given, is_warm=not self.case.option("is_cold"))

    def run_with_orch(self):
        result = Result()
        self.fresh_copy()
        self.fill_volume(self.bed.volume)
        done = self.orch(self.case.command, self.case.option("input"))
        self.record(done, result)
        result.volume = probe.tree(self.bed.volume)
        job = re.search(r"(?:Queued|Running) as job ([\w-]+)", done["stderr"])
        if job and isinstance(result.code, str):
            self.orch(["orch", "job", "stop", "-detach", job[1]])
        advised = re.findall("(?:`|To download the files: )(orch (?:job )?outputs [^`\n]+)", done["stderr"])
        for advice in dict.fromkeys(advised) if len(self.case.items) == 1 else ():  # the edits of items may conflict
            result.messages += self.orch(shlex.split(advice))["stderr"].splitlines()
            result.tree = probe.tree(self.project)
        if job and self.case.option("elsewhere"):
            target = self.home / "elsewhere"
            target.mkdir()
            result.messages += self.orch(["orch", "job", "outputs", "-o", str(target), job[1]])["stderr"].splitlines()
            result.elsewhere = probe.tree(target)
        return result
