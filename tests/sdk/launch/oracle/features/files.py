"""Uploaded files and links, what a program does to them, downloads, and volumes."""

import posixpath

from tests.sdk.launch.oracle.case import CALLS, SWEEPS, Feature

NAMES = ("a.txt", "model.tar.gz", "with space", "größe.csv", ".hidden", "sub/a.txt", "sub/deep/-b")
EDITS = {
    "write": "probe.write({path!r}, f'written by {{item}}')",
    "append": "probe.write({path!r}, f'appended by {{item}}', 'a')",
    "replace": "probe.replace({path!r}, f'replaced by {{item}}')",
    "edit in place": "probe.edit_in_place({path!r}, item)",
}
OPERATIONS = {
    **EDITS,
    "truncate": "probe.write({path!r}, '')",
    "delete": "probe.remove({path!r})",
    "clear": "probe.remove({parent!r}) or os.makedirs({parent!r})",
    "rename": "os.rename({path!r}, {other!r})",
    "chmod": "os.chmod({path!r}, 0o755)",
    "mkdir": "os.makedirs({path!r} + '.d')",
    "make a directory of": "probe.remove({path!r}) or probe.write({path!r} + '/part', str(item))",
    "link": "probe.link({path!r} + '.last', {name!r})",
    "absolute link": "probe.link({path!r} + '.best', os.path.abspath({path!r}))",
    "hard link": "os.link({path!r}, {path!r} + '.same')",
}
VOLUME = {"volumes": ["data:@VOLUME@"]}


def uploading(form, **settings):
    return {"working_dir": ".", **settings} if form in CALLS else settings


def _seen(form, label, **fields):
    """A feature whose program lists the working directory."""
    settings = uploading(form, **fields.pop("settings", {}))
    probes = {"sees": "probe.tree('.')", **fields.pop("probes", {})}
    return Feature(label, probes=probes, settings=settings, **fields)


def _content(random, path):
    return random.choice([f"first {path}\n", f"{path}\r\n\0", f"{path} " * 3000])


def _operation(random, top, names):
    verb = random.choice(list(OPERATIONS))
    path, other = (f"{top}/{random.choice(choices)}" for choices in (names, NAMES))
    parent, name = posixpath.split(path)
    effect = OPERATIONS[verb].format(path=path, other=other, parent=parent, name=name)
    return f"{verb} {path}", effect + random.choice(["", "", " if item == 0 else None"])


def uploads(random, form):
    names = random.sample(NAMES, random.randint(1, 3))
    for name in names:
        path = f"data/{name}"
        yield _seen(
            form, f"upload {path}", files={path: random.choice([_content(random, path), ""])},
            setup=[f"chmod {random.choice([644, 600, 755])} '{path}'", f"touch -d @{random.randrange(2**30)} '{path}'"],
            probes={f"time of {path}": f"os.stat({path!r}).st_mtime"},
        )  # fmt: skip
    choices = [
        _seen(form, "empty directory", setup=["mkdir -p empty/below"]),
        _seen(form, "link to a file", setup=["ln -s main.py alias"]),
        _seen(form, "link to a directory", files={"real/a": "a"}, setup=["ln -s real current"]),
        _seen(form, "dangling link", setup=["ln -s missing dangling"], is_plain=False),
        _seen(form, "absolute link", setup=['ln -s "$PWD/main.py" absolute'], is_plain=False),
        _seen(form, "link that leaves", setup=["ln -s ../tmp outside"], is_plain=False),
        _seen(form, "ignored file", files={".gitignore": "*.log\n", "old.log": "log"}, is_plain=False),
        _seen(form, "ignored directory", files={".gitignore": "raw/\n", "raw/a": "a"}, is_plain=False),
        _seen(form, "included", files={".gitignore": "big/\n", "big/a": "a"}, settings={"include": ["big"]}),
    ]
    yield from random.sample(choices, random.randint(0, 2))
    for _ in range(random.randint(1, 3) if form in SWEEPS else 0):
        label, effect = _operation(random, "data", names)
        yield _seen(form, label, effects=[effect], is_plain=False)


def outputs(random, form):
    if form == "map":
        return

    def output(label, effects=(), **fields):
        result = "probe.write(f'out/score-{item}', str(item))"  # a run without its output fails
        return _seen(form, label, settings={"outputs": ["out"]}, effects=[*effects, result], **fields)

    names = random.sample(NAMES, random.randint(1, 3))
    for name in names:
        if random.random() < 0.7:
            yield output(f"upload out/{name}", files={f"out/{name}": _content(random, name)})
    for _ in range(random.randint(0, 4)):
        label, effect = _operation(random, "out", names)
        yield output(label, [effect], is_plain=form != "array" and label.startswith(tuple(EDITS)))
    if form != "array" and random.random() < 0.4:
        yield output("download elsewhere", options={"elsewhere": True})


def edits(random, form):
    """Changes outside the outputs."""
    if form != "script":
        return
    for path in random.sample(["study.ipynb", "notes/to do.md", "params.json"], random.randint(1, 2)):
        verb = random.choice(list(EDITS))
        effect = EDITS[verb].format(path=path)
        yield Feature(f"edited upload: {verb} {path}", False, files={path: _content(random, path)}, effects=[effect])
    if random.random() < 0.5:
        yield Feature("new file", False, effects=["probe.write('untitled.txt', 'new')"])
    if random.random() < 0.3:
        yield Feature("Ctrl-C", False, options={"ending": "probe.await_interrupt()"})
    if random.random() < 0.3:
        yield Feature("deleted upload", False, files={"stale.txt": "stale"}, effects=["os.unlink('stale.txt')"])


def volumes(random, form):
    old = {f"sweep/{name}": "earlier result" for name in random.sample(NAMES, 2)}
    probes = {"volume file": f"probe.read('@VOLUME@/{min(old)}')"}
    effects = ["probe.write(f'@VOLUME@/new-{item}', 'new')"]
    yield Feature("volume", volume=old, settings=VOLUME, probes=probes, effects=effects)
    if form in SWEEPS:
        output = random.choice(["", "runs/sweep"]) if form == "array" else ""
        yield Feature(
            f"link to the volume, with the output {output!r}", False, volume=old,
            files=random.choice([{}, {"runs/sweep/uploaded": "uploaded"}]),
            settings=uploading(form, **VOLUME, **({"outputs": [output]} if output else {})),
            effects=["probe.link('runs', '@VOLUME@')", "probe.write(f'runs/sweep/{item}', 'score')"],
            options={"exit code": 1} if output else {},  # nothing behind a link is stored
            notices=[("no item has written the output", output)] if output else [],
        )  # fmt: skip
