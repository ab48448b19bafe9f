"""Packages in each format that orch reads. Locally, pip, uv or Poetry installs them into `~/venv`.

`tests/task/packages/` has more forms of requirements, and conda's environments.
"""

import json
import sys
import sysconfig
from typing import NamedTuple

from tests.sdk.launch.oracle.case import Feature
from tests.sdk.launch.oracle.features.files import uploading
from tests.sdk.launch.oracle.index import PACKAGES, RELEASES, wheel, wheel_name
from tests.sdk.launch.oracle.judge import whole

MINOR = "{}.{}".format(*sys.version_info)
SPECIFIERS = ("==1.0", "==1.5", "<2", "~=1.0", ">=1,!=9.0", "")
MARKERS = ("", "", "", "; sys_platform == 'win32'", "; sys_platform != 'win32'", f"; python_version > '{MINOR}'")
POETRY_VERSIONS = ("1.0", "^1.0", "~1.0 || ~2.0", "1.*", ">=1,<9")
POETRY_CONDITIONS = (
    'platform = "!=win32"', 'platform = "darwin"', f'python = ">{MINOR}"', 'python = "~3.6 || ~3.7"',
    "markers = \"os_name == 'posix'\"",
)  # fmt: skip
MUTATIONS = {
    "patches": "probe.write(__import__('{name}').__file__, 'ORIGIN = \"patched\"', 'a')",
    "deletes": "os.unlink(__import__('{name}').__file__)",
    "adds a module beside": "probe.write(os.path.dirname(__import__('{name}').__file__) + '/tinydep.py', 'ORIGIN = 0')",
    "upgrades": "probe.shell(f'@UV@ pip install -q --no-config --python {{sys.executable}} {name}==9.0')",
    "upgrades with pip": "probe.shell(f'{{sys.executable}} -m pip -q --disable-pip-version-check install "
    "-i @INDEX@/main {name}==9.0')",
}


class Entry(NamedTuple):
    """A line in a section of the file that lists the packages."""

    section: str
    line: str


def _feature(form, format_name, label, entries=(), **fields):
    settings = {"env": {"UV_DEFAULT_INDEX": "@INDEX@/main"}, **fields.pop("settings", {})}
    options = {"format": format_name, "entries": [Entry(*entry) for entry in entries], **fields.pop("options", {})}
    if format_name == "requirements.txt":
        settings["requirements"] = format_name
    elif format_name == "inline":
        options["launcher"] = ("--", "main.py")
    elif format_name != "pip":
        settings["project"] = "."
    probes = {f"package {name}": f"__import__({name!r}).ORIGIN" for name in (*PACKAGES, "tinydep")}
    return Feature(
        f"{format_name}: {label}", settings=uploading(form, **settings), options=options, probes=probes, **fields
    )


def _mutation(random, form, format_name, name):
    verbs = [verb for verb in MUTATIONS if "pip" not in verb or format_name == "pip"]
    verb = random.choice(verbs)
    check = f"probe.shell(sys.executable + ' -c \"import {name}; print({name}.ORIGIN)\" 2>/dev/null')"
    effects = [MUTATIONS[verb].format(name=name), check]
    return _feature(
        form, format_name, f"a run {verb} {name}, and another run follows", [("dependencies", f"{name}==1.0")],
        effects=effects, options={"runs": 2}, settings={"pip": [f"{name}==1.0"]} if format_name == "pip" else {},
    )  # fmt: skip


def packages(random, form):
    formats = ["pip", "requirements.txt", "requirements.txt", "uv.lock", "uv.lock"]
    format_name = random.choice(formats + ["inline"] * (form == "script"))
    changed, *names = random.sample(PACKAGES, random.randint(2, 3))
    for name in names:
        line = name + random.choice(SPECIFIERS) + random.choice(MARKERS)
        entries, settings = [("dependencies", line)], {}
        if format_name == "pip":
            settings = {"pip": [line]}
        elif format_name == "requirements.txt":
            entries = random.choice([entries, [("nested", line)], [("dependencies", name), ("constraints", line)]])
        elif format_name == "uv.lock":
            section = random.choice(["dependencies", "extras", "groups"])
            if section != "dependencies":
                entries = [(section, f"with-{name} = {json.dumps([line])}")]
                settings = random.choice([{}, {section: [f"with-{name}"]}])
            if random.random() < 0.5:
                entries.append(("sources", f'{name} = {{index = "{random.choice(["cpu", "gpu"])}"}}'))
        yield _feature(form, format_name, line, entries, settings=settings)
    if random.random() < 0.5:
        yield _mutation(random, form, format_name, changed)


def installs(random, form):
    """A run without packages installs a package, which neither the next item nor the next run may see."""
    if random.random() > 0.4:
        return
    name = random.choice(PACKAGES)
    # Each installer is named through sys.executable: locally, `PATH` leads to the environment of the tests.
    pip = "-q --disable-pip-version-check install -i @INDEX@/main"
    uv = "@UV@ pip install -q --no-config --default-index @INDEX@/main"
    installer = random.choice([f"$(dirname {{0}})/pip {pip}", f"{{0}} -m pip {pip}", f"{uv} --python {{0}}"])
    show = f"probe.shell(sys.executable + ' -c \"import {name}; print({name}.ORIGIN)\" 2>/dev/null')"
    effects = [f"probe.shell({f'{installer} {name}==1.0'!r}.format(sys.executable))", show]
    effects.append(f"__import__('importlib').invalidate_caches() or __import__({name!r}).ORIGIN")
    yield Feature(
        f"a run without packages calls {installer}", probes={"before the installation": show}, effects=effects,
        options={"format": "none", "entries": [], "runs": 2},
    )  # fmt: skip


def poetry(random, form):
    format_name = random.choice(["poetry.lock", "poetry.lock", "poetry"])
    for name in random.sample(PACKAGES, random.randint(2, 3)):
        version, condition = random.choice(POETRY_VERSIONS), random.choice(POETRY_CONDITIONS)
        extra = f"gpu-{name}"
        by_extra = f'{{markers = "extra != \'{extra}\'", source = "cpu"}}, '
        by_extra += f'{{markers = "extra == \'{extra}\'", source = "gpu"}}'
        ways = {
            f"version {version}": [("poetry", f'{name} = "{version}"')],
            condition: [("poetry", f'{name} = {{version = "{version}", {condition}}}')],
            "explicit source": [
                ("poetry", f'{name} = {{version = "{random.choice(["1.0", "1.5"])}", source = "cpu"}}')
            ],
            "path": [("dependencies", name), ("poetry", f'{name} = {{path = "{_vendored(name)}"}}'), ("vendor", name)],
            "source by extra": [
                ("dependencies", f"{name}==1.0+cpu; extra != '{extra}'"),
                ("extras", f'{extra} = ["{name}==1.0+gpu"]'),
                ("poetry", f"{name} = [{by_extra}]"),
            ],
            "optional group": [
                ("poetry groups", f'{name} = {{optional = true, dependencies = {{{name} = "{version}"}}}}')
            ],
        }
        way = random.choice([*ways, condition])
        selection = {"source by extra": {"extras": [extra]}, "optional group": {"groups": [name]}}.get(way, {})
        feature = _feature(
            form, format_name, f"{way} for {name}", ways[way], settings=random.choice([{}, selection, selection])
        )
        if format_name == "poetry":  # a lock must be installed as written
            feature.is_plain = False
            feature.excuses[f"package {name}"] = ("(?i)warning", whole(name))
            if "||" in version:  # no specifier expresses the gap, so the run is rejected
                feature.excuses["the program"] = ("gaps in .* versions", "poetry lock")
        yield feature


def _vendored(name):
    return f"vendor/{wheel_name(name, '1.0')}"


def install(case, files):
    """The project's files with the lists of packages, and the commands that lock and install the packages locally."""
    format_name = case.option("format")
    if not format_name:
        return files, []

    def lines(section):
        return [entry.line for entry in case.option("entries") if entry.section == section]

    commands = ["@UV@ venv -q --no-project ~/venv", "export VIRTUAL_ENV=~/venv UV_PYTHON=~/venv/bin/python"]
    extras, groups = (case.settings.get(name, ()) for name in ("extras", "groups"))
    dependencies = lines("dependencies")
    preinstalled = f"echo '{sysconfig.get_path('purelib')}' > ~/venv/lib/python{MINOR}/site-packages/node.pth"
    if format_name == "none":
        pip = """printf '#!/bin/sh\\nexec "$(dirname "$0")/python" -m pip "$@"' > ~/venv/bin/pip"""
        return files, [*commands, preinstalled, pip, "chmod +x ~/venv/bin/pip"]
    if format_name.startswith("poetry"):
        added = {"pyproject.toml": _poetry_project(lines)}
        added |= {_vendored(name): wheel(name, "1.0", "the project") for name in lines("vendor")}
        selection = [*(f"--extras={name}" for name in extras), *(f"--with={name}" for name in groups)]
        commands += [" ".join(["@POETRY@ install", *selection])] + ["rm poetry.lock"] * (format_name == "poetry")
        return files | added, commands
    if format_name == "uv.lock":
        selection = [*(f"--extra={name}" for name in extras), *(f"--group={name}" for name in groups)]
        return files | {"pyproject.toml": _uv_project(lines)}, [*commands, " ".join(["@UV@ sync --active", *selection])]
    listing = "requirements.txt" if format_name == "requirements.txt" else "../requirements.txt"
    added = {listing: "\n".join(dependencies)}
    for flag, section in (("-r", "nested"), ("-c", "constraints")):
        if lines(section):
            added[listing] += f"\n{flag} lists/{section}.txt"
            added[f"lists/{section}.txt"] = "\n".join(lines(section))
    if format_name == "inline":
        added["main.py"] = f"# /// script\n# dependencies = {json.dumps(dependencies)}\n# ///\n{files['main.py']}"
        return files | added, [*commands, "@UV@ sync --active --script main.py"]
    install = f"{sys.executable} -m pip --python ~/venv/bin/python install --disable-pip-version-check -i @INDEX@/main"
    return files | added, [*commands, preinstalled, f"{install} -r {listing}"]


def _table(name, lines):
    return "\n".join([f"[{name}]", *lines, ""]) if lines else ""


def _project(lines):
    keys = ['name = "app"', 'version = "1"', 'requires-python = ">=3.6"']
    if lines("dependencies"):
        keys.append(f"dependencies = {json.dumps(lines('dependencies'))}")
    return _table("project", keys) + _table("project.optional-dependencies", lines("extras"))


def _uv_project(lines):
    text = _project(lines) + _table("dependency-groups", lines("groups")) + _table("tool.uv.sources", lines("sources"))
    for name in ("cpu", "gpu"):
        text += _table("[tool.uv.index]", [f'name = "{name}"', f'url = "@INDEX@/{name}"', "explicit = true"])
    return text


def _poetry_project(lines):
    text = _project(lines) if lines("dependencies") else ""
    text += _table("tool.poetry", ["package-mode = false"])
    text += _table("build-system", ['requires = ["poetry-core"]', 'build-backend = "poetry.core.masonry.api"'])
    text += _table("tool.poetry.dependencies", ['python = ">=3.6"', *lines("poetry")])
    text += _table("tool.poetry.group", lines("poetry groups"))
    for name in RELEASES:
        priority = "primary" if name == "main" else "explicit"
        text += _table(
            "[tool.poetry.source]", [f'name = "{name}"', f'url = "@INDEX@/{name}"', f'priority = "{priority}"']
        )
    return text
