"""Compares the two results of a case. The rules come from the manual, and use no code of orch."""

import re
from dataclasses import dataclass, field, replace
from typing import NamedTuple

ABSENT = "(absent)"
KEPT = ".orch-kept"
ROUTINE = re.compile(
    r"(Queued|Running) as job |Uploading: |Downloading: |Downloaded "
    r"|\d+ of \d+ items done|\S+: +\d+%\|[# ]*\| \d+/\d+|$"
    r"|(still )?installing |waiting for another task|Using (C?Python)|Creating (virtual|script)| [-+~] \w+"
    r"|asking pip whether|pip chooses other versions|Looking in |Collecting | +(Downloading|Using cached) "
    r"|(Downloading|Using cached|Ignoring) tiny|Installing collected|Successfully installed"
    r"|(Resolved|Prepared|Installed|Audited|Checked|Bytecode compiled) (\d+|in) "
)
"""Progress, which is neither a warning nor an explanation of a difference."""
ITEM_SUFFIX = re.compile(r"\.item-(\d+)")


@dataclass
class Result:
    code: int = 0
    seen: dict = field(default_factory=dict)
    """By item, what the program has observed."""
    stdout: list = field(default_factory=list)
    messages: list = field(default_factory=list)
    unread: int = 0
    """Bytes of input that remain for the caller."""
    tree: dict = field(default_factory=dict)
    """The project afterwards, and after the downloads that orch has advised."""
    item_trees: dict = field(default_factory=dict)
    volume: dict = field(default_factory=dict)
    elsewhere: dict | None = None
    """A download into an empty directory."""


class Fault(NamedTuple):
    subject: str
    expected: object
    actual: object
    item: int | None = None
    run: int = 1

    def __str__(self):
        where = f" in item {self.item}" * bool(self.item) + f" in run {self.run}" * (self.run > 1)
        return f"{self.subject}{where}: expected {self.expected}, but orch gave {self.actual}"


def whole(name):
    """A pattern for a name that is no part of a longer name or path."""
    return rf"(?<![\w./-]){re.escape(name)}(?![\w/-]|\.\w)"


def _path_pattern(path):
    parts = path.split("/")
    directories = ["/".join(parts[: count + 1]) + "/" for count in range(len(parts))]
    return "|".join(map(whole, [path, *directories]))


def _says(remote, *patterns):
    lines = (line for line in remote.messages if not ROUTINE.match(line))
    return any(all(re.search(pattern, line) for pattern in patterns) for line in lines)


def _differences(expected, actual):
    for key in sorted({*expected, *actual}):
        if expected.get(key, ABSENT) != actual.get(key, ABSENT):
            yield key, expected.get(key, ABSENT), actual.get(key, ABSENT)


def _is_below(path, roots):
    return any(f"{path}/".startswith(f"{root}/") for root in roots)


def _without(tree, paths):
    return {path: value for path, value in tree.items() if path not in paths}


def judge(case, before, local, remote):
    """The differences that no message names, and the messages that are missing or needless."""
    if not remote.seen:
        is_rejected = remote.code == 125 and _is_excused(case, "the program", remote)
        return [] if is_rejected else [Fault("the program", "a result", f"exit code {remote.code}")]
    own_edits = case.all("edited_by_caller")
    before = _without(before, own_edits)
    local, remote = (replace(result, tree=_without(result.tree, own_edits)) for result in (local, remote))
    files = _item_files if case.form in ("array", "map") else _files
    return [
        *_observations(case, local, remote),
        *_process(case, local, remote),
        *(Fault(f"volume {path}", *values) for path, *values in _differences(local.volume, remote.volume)),
        *files(case, before, local, remote),
        *_messages(case, remote),
    ]


def _is_excused(case, key, remote):
    patterns = case.merged("excuses").get(key)
    return bool(patterns) and _says(remote, *patterns)


def _observations(case, local, remote):
    for item in sorted({*local.seen, *remote.seen}):
        if item not in local.seen or item not in remote.seen:
            yield Fault("items", sorted(local.seen), sorted(remote.seen))
            continue
        for key, expected, actual in _differences(local.seen[item] | case.merged("promised"), remote.seen[item]):
            topic, _, path = key.partition(" ")
            if topic == "history" and actual.startswith("error: "):
                continue
            if topic == "sees" and actual == ABSENT and _says(remote, "Not uploaded", _path_pattern(path)):
                continue
            is_broken = topic == "global" and actual.startswith("raised ")  # the value of neither side
            if is_broken or not _is_excused(case, key, remote):
                yield Fault(key, expected, actual, item)


def _process(case, local, remote):
    code = case.option("exit code") or local.code
    if code != remote.code:
        yield Fault("exit code", code, remote.code)
    order = sorted if case.form == "array" else list
    if order(local.stdout) != order(remote.stdout):
        yield Fault("stdout", local.stdout, remote.stdout)
    given = case.option("input")
    if given and not given.is_read and "stdin" not in case.settings and local.unread != remote.unread:
        yield Fault("input left for the caller", local.unread, remote.unread)


def _files(case, before, local, remote):
    outputs = case.settings.get("outputs", ())
    tree = {path: value for path, value in remote.tree.items() if not _is_below(path, [KEPT])}
    for path, expected, actual in _differences(local.tree, tree):
        is_untouched = actual == before.get(path, ABSENT)
        if _is_below(path, outputs):
            is_named = _is_skipped_link(path, expected, remote)
        elif expected == ABSENT:
            is_named = _says(remote, "(?i)deleted", _path_pattern(path))
        else:  # a new file may stay on the node, but the advised download must bring an edit
            is_named = path not in before and _says(
                remote, "(New files|The run wrote|only on the node:) ", _path_pattern(path)
            )
        if not (is_untouched and is_named):
            yield Fault(f"{'output' if _is_below(path, outputs) else 'edit'} {path}", expected, actual)
    for path, value in before.items():
        if not value.startswith("file"):
            continue
        is_edited = not _is_below(path, outputs) and local.tree.get(path) != value
        if is_edited and not _says(remote, whole(path)):
            yield Fault(f"notice of the edit of {path}", "a message", ABSENT)
        copies = [kept for name, kept in remote.tree.items() if name.startswith(KEPT) and name.endswith(f"/{path}")]
        if path not in tree and value not in copies:
            yield Fault(f"copy of the deleted {path}", value, ABSENT)
    if remote.elsewhere is not None:
        wanted = {path: value for path, value in local.tree.items() if _is_below(path, outputs)}
        for path, expected, actual in _differences(wanted, remote.elsewhere):
            if not (actual == ABSENT and _is_skipped_link(path, expected, remote)):
                yield Fault(f"download elsewhere of {path}", expected, actual)


def _is_skipped_link(path, expected, remote):
    """Only a link that leaves its directory may be skipped."""
    return expected.startswith("link to ..") and _says(remote, "Not downloaded", whole(path))


def _item_files(case, before, local, remote):
    """Each item's outputs arrive under their own name or with the item's index, and nothing else changes."""
    outputs = case.settings.get("outputs", ())
    arrived = {}
    for name, value in remote.tree.items():
        if _is_below(name, [KEPT]) or value == "directory":
            continue
        suffix = ITEM_SUFFIX.search(name)
        path, item = ITEM_SUFFIX.sub("", name), int(suffix[1]) if suffix else None
        arrived[path, item] = ITEM_SUFFIX.sub("", value)
        written = [tree.get(path) for index, tree in local.item_trees.items() if item in (None, index)]
        if value != before.get(name) and not (_is_below(path, outputs) and arrived[path, item] in written):
            yield Fault(f"output {name}", before.get(name, ABSENT), value)
    for item, tree in local.item_trees.items():
        for path, value in tree.items():
            if _is_below(path, outputs) and value not in ("directory", before.get(path)):
                actual = arrived.get((path, item), arrived.get((path, None), ABSENT))
                if actual != value and not _is_skipped_link(path, value, remote):
                    yield Fault(f"output {path}", value, actual, item)
    for path in sorted(before.keys() - remote.tree.keys()):
        yield Fault(f"local file {path}", before[path], ABSENT)


def _messages(case, remote):
    for patterns in case.all("notices"):
        if not _says(remote, *patterns):
            yield Fault(f"notice with {' and '.join(patterns)}", "a message", ABSENT)
    is_plain = all(feature.is_plain for feature in case.features)
    for line in remote.messages:
        if "This is a bug" in line or line.startswith("Traceback"):
            yield Fault("crash", "no traceback", line)
        elif is_plain and not ROUTINE.match(line):
            yield Fault("plain project", "no warning", line)
