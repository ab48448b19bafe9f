"""Makes requirements files, variables, pip's configuration and indexes on loopback from a seed."""

import random
from typing import NamedTuple

from tests.support.packages import make_wheel
from tests.support.projects import write

NAMES = ("alpha", "beta", "gamma", "delta", "omega")
VERSIONS = ("1.0", "1.5", "2.0", "3.0")
SPECIFIERS = ("", "", "", "", "<2", "<3", ">=1.5", "==1.*", "!=3.0", "~=1.0", "<9", ">=1.0rc1")
MARKERS = ("; sys_platform == 'win32'", "; python_version >= '3.9'", '; "linux" in sys_platform')


class Case(NamedTuple):
    variables: dict[str, str]
    preinstalled: dict[str, str]


def _publish(chance, directory, origin, names, versions):
    """A package needs only later names, so there is no cycle."""
    for name in names:
        later = NAMES[NAMES.index(name) + 1 :]
        for version in chance.sample(versions, chance.randint(len(versions) - 1, len(versions))):
            needed = chance.sample(later, min(len(later), chance.randint(0, 2)))
            needs = [other + chance.choice(SPECIFIERS) for other in needed]
            needs += [f"{other}; extra == 'more'" for other in later[-1:]]
            python = chance.choice([""] * 14 + ["<3.8", ">=4"])
            make_wheel(directory / name, name, version, origin=origin, needs=needs, python=python)


def generate(seed, served, url, upload, home):
    """Writes `requirements.txt` into `upload`. Every way to name an index leads to `url`, which shows `served`."""
    chance = random.Random(seed)
    _publish(chance, served / "public", "public", NAMES, VERSIONS + ("4.0rc1",) * (chance.random() < 0.3))
    _publish(chance, served / "private", "private", chance.sample(NAMES, 3), ("1.0", "1.5+cpu", "3.5"))
    _publish(chance, served / "mirror", "mirror", NAMES, VERSIONS[:3])
    linked = chance.choice(NAMES)
    wheel = make_wheel(upload / "wheels", linked, "2.5", origin="links").name
    names = chance.sample(NAMES, chance.randint(1, 3))
    lines = [name + "[more]" * (chance.random() < 0.15) + chance.choice(SPECIFIERS) for name in names]
    lines = [line + chance.choice(MARKERS) * (chance.random() < 0.15) for line in lines]
    other = chance.choice(NAMES)
    files = {"lists/limits.txt": f"{other}<2", "lists/more.txt": f"{other}\n-c limits.txt"}
    files["own.conf"] = f"[global]\nindex-url = {url}/mirror"
    in_file = [
        f"--extra-index-url {url}/private", f"-i {url}/mirror", "-f wheels", "--pre", "-c lists/limits.txt",
        "-r lists/more.txt", f"--extra-index-url {url}/${{FLAVOUR}}", f"./wheels/{wheel}", "--prefer-binary",
        "--no-index --find-links=wheels", f"{other} -f {url}/private/{other}/", f"# a comment \\\n{other}",
        "./absent-1.0-py3-none-any.whl; sys_platform == 'win32'", f"{other} \\\n  <3  # continued",
        f"{linked} @ file://${{PWD}}/wheels/{wheel}",
    ]  # fmt: skip
    in_variables = {
        "PIP_INDEX_URL": f"{url}/mirror", "PIP_EXTRA_INDEX_URL": f"{url}/private", "PIP_FIND_LINKS": "wheels",
        "PIP_CONSTRAINT": "lists/limits.txt", "PIP_PRE": "1", "PIP_NO_DEPS": "1", "PIP_CONFIG_FILE": "own.conf",
        "PIP_REQUIREMENT": "lists/more.txt", "PIP_UPGRADE": "1",
    }  # fmt: skip
    in_configuration = [f"extra-index-url = {url}/private", f"index-url = {url}/mirror", "pre = true"]
    variables, configuration = {"FLAVOUR": chance.choice(["private", "mirror"])}, []
    for _ in range(chance.choice([0, 0, 1, 1, 2, 3])):
        place = chance.random()
        if place < 0.55:
            lines.insert(chance.randint(0, len(lines)), chance.choice(in_file))
        elif place < 0.85:
            variables.update([chance.choice(list(in_variables.items()))])
        else:
            configuration = [chance.choice(in_configuration)]
    write(home, {".config/pip/pip.conf": "\n".join([f"[global]\nindex-url = {url}/public\n[install]", *configuration])})
    write(upload, files)
    encoding, newline = chance.choice([("utf-8", "\n")] * 4 + [("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
    (upload / "requirements.txt").write_text("\n".join(lines), encoding, newline=newline)
    return Case(variables, {name: chance.choice(VERSIONS) for name in NAMES if chance.random() < 0.12})
