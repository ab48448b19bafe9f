"""The repository of a run: a part of the user's own objects, which git packs and indexes.

The repository has commits, tags, the trees of the commit and its parents, the committed and staged content of uploaded
and deleted files, and the content that the commit has replaced. A git command that needs any other object fails. Some
commands, such as `git grep`, would skip a missing object. So the repository is a partial clone: git then tries to fetch
that object, and stops when the fetch fails.

No version of an excluded file is sent. So that `git show` still works, the parents' trees are replaced with trees in
which the excluded files are already as in the commit, and a warning names those files.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from orch.core.run_data.chunks import digest_of
from orch.model.errors import BadRequest
from orch.sdk.launch import user_cache
from orch.sdk.launch.transfers import listed
from orch.sdk.launch.uploads.git_history import history_of
from orch.sdk.launch.uploads.git_state import GitState, git_names, git_text, state_of
from orch.sdk.launch.uploads.project_files import Stamp, Tree, stamp_of
from orch.task.repository import DIRECTORY

log: Final = logging.getLogger("orch.sdk")

CHANGED_BYTES: Final = 32 << 20
UNCHANGED_BYTES: Final = 8 << 20
"""The limits for the committed content of all changed and all unchanged files. The smallest files come first.

The files that the last commit has changed get the room that the changed files leave.
"""
OTHER_CHANGES: Final = "changes-that-were-not-uploaded"
"""An entry of the index that keeps a subdirectory's repository dirty, if files outside the subdirectory differ."""
_CACHE: Final = "repositories"
_PACKS: Final = "objects/pack/"
_PROMISOR: Final = '[extensions]\npartialclone = "--filter=orch has not uploaded this object for the run"\n'
"""Git passes this name to `git fetch`, which rejects the filter. A real name would join the list of `git remote`."""
_LEFT_OUT: Final = "Not uploaded (excluded content): `git show` in the run leaves out"
_DIFF_FAILS: Final = "Not uploaded (excluded content): `git diff` in the run fails unless its paths leave out"
"""Hiding these files from `git diff` would also hide them from `git status`, which must stay true."""
_SUBMODULE: Final = "160000"
_LINK: Final = "120000"
_TREE: Final = "040000"
_SETTINGS: Final = r"^core\.(autocrlf|eol|filemode|symlinks)$"
"""The settings that decide whether a file counts as changed."""
_PLAIN: Final = (f"core.hooksPath={os.devnull}", "core.fsmonitor=", "core.splitIndex=false", "index.sparse=false")


class _Entry(NamedTuple):
    """Of a tree or of the index."""

    name: str
    mode: str
    id: str
    stage: str = "0"


class _Built(NamedTuple):
    """A directory's last repository, as the user's cache keeps it. `inputs` is a digest."""

    inputs: bytes
    objects: str
    """The ID of each packed object, on a line."""
    files: dict[str, bytes]
    warnings: list[bytes]
    stamps: list[Stamp | None]
    """Of the tracked files, in their order."""
    edited: list[bytes]
    """The uploaded files that were modified against the index."""
    room: int
    """What is left of `CHANGED_BYTES`."""


def git_directory(root: Path, state: GitState, uploaded: Tree) -> dict[str, bytes]:
    """The files of the repository and of its submodules, by their paths below the task's `local`."""
    if uploaded.excludes(".git"):
        return {}
    states = {"": state}
    for name in uploaded.directories:
        is_repository = os.path.lexists(f"{root}/{name}/.git") and not uploaded.excludes(f"{name}/.git")
        if is_repository and (inner := state_of(root / name)):
            states[f"{name}/"] = inner
    files = {}
    try:
        for prefix, inner in states.items():
            target = f"code/{prefix}.git" if prefix else DIRECTORY
            with tempfile.TemporaryDirectory(prefix="orch-") as directory:
                built = _Repository(Path(directory), inner, uploaded, prefix).build()
            files.update({f"{target}/{name}": content for name, content in built.files.items()})
            for warning in built.warnings:
                log.warning("%s", os.fsdecode(warning))
    except OSError as error:
        log.warning("Warning: the run gets no git repository: %s. -exclude .git omits the repository", error)
        return {}
    return files


class _Repository:
    """Builds a repository in an empty directory. `prefix` is the place of its files in the upload."""

    def __init__(self, directory: Path, state: GitState, uploaded: Tree, prefix: str) -> None:
        self._directory = directory
        self._state = state
        self._uploaded = uploaded
        self._prefix = prefix
        self._root = uploaded.root / prefix
        self._branch = git_text(self._root, "symbolic-ref", "--quiet", "HEAD")
        self._warnings: list[str] = []
        self._has_whole_history = True
        self._room = CHANGED_BYTES
        self._stamps = [uploaded.files.get(prefix + name) for name in state.tracked]
        self._edits = {name: staged for name, staged in state.edited.items() if prefix + name in uploaded.files}

    def build(self) -> _Built:
        """Raises: OSError."""
        index = self._initialize()
        inputs = self._inputs(index)
        last = _cached(self._root)
        if last.inputs == inputs and (updated := self._with_new_edits(last)):
            return updated
        objects = _lines(self._fill(index))
        pack = {}
        if last.objects == objects:
            pack = {name: content for name, content in last.files.items() if name.startswith(_PACKS)}
        else:
            self._git("pack-objects", "--quiet", "--window=0", f"{self._directory}/{_PACKS}pack", given=objects)
        (self._directory / "objects/info/alternates").unlink()
        if self._has_whole_history:  # git 2.39 would also try to fetch commits, and `git describe` would fail
            self._write("config", _PROMISOR)
        files = _with_promisors(self._files() | pack)
        warnings, edited = list(map(os.fsencode, self._warnings)), list(map(os.fsencode, self._edits))
        built = _Built(inputs, objects, files, warnings, self._stamps, edited, self._room)
        user_cache.save(_CACHE, os.fsencode(self._root), msgspec.msgpack.encode(built))
        return built

    def _with_new_edits(self, last: _Built) -> _Built | None:
        """The last repository, adapted to the files that were edited since. None if that is not enough.

        This is the usual change between two runs, and takes no look at the other files' objects.
        """
        known = set(map(os.fsdecode, last.edited))
        stamps = zip(self._state.tracked, last.stamps, self._stamps, strict=True)
        if not self._edits.keys() >= known.union(name for name, before, now in stamps if before != now):
            return None
        entries = [_Entry(name, *staged) for name, staged in self._edits.items() if name not in known]
        if not entries:
            return last
        blobs = {entry.id for entry in entries}
        sizes = self._sizes(blobs)
        if sizes.keys() != blobs or sum(sizes.values()) > last.room:
            return None
        if absent := sorted(blobs.difference(last.objects.split())):
            self._git("pack-objects", "--quiet", "--window=0", f"{self._directory}/{_PACKS}pack", given=_lines(absent))
        (self._directory / "index").write_bytes(last.files["index"])
        self._add_to_index(entries)
        new = {name: content for name, content in self._files().items() if name == "index" or name.startswith(_PACKS)}
        return last._replace(files=_with_promisors(last.files | new))

    def _initialize(self) -> Path:
        """Make a repository that borrows the user's objects. Returns the path of the user's index."""
        state = self._state
        paths = ("--git-path", "objects", "--git-path", "index", "--git-path", "shallow")
        facts = self._git("rev-parse", *paths, "--short", state.commit, in_original=True)
        objects, index, shallow, short_id = facts.removesuffix("\n").rsplit("\n", 3)
        self._write("HEAD", f"ref: {self._branch}\n" if self._branch else f"{state.commit}\n")
        self._write("config", _configuration(self._root, state.commit, len(short_id)))
        self._write("refs/.keep", "")
        self._write("objects/info/alternates", f"{(self._root / objects).resolve().as_posix()}\n")
        if (self._root / shallow).exists():
            shutil.copy(self._root / shallow, self._directory)
        return self._root / index

    def _inputs(self, index: Path) -> bytes:
        """A digest of what the repository is made from, except for edits and stamps. Untracked files play no part."""
        uploaded = self._uploaded
        changed = sorted(self._state.changed - (self._state.only_edited & self._edits.keys()))
        unstamped = [name for name, stamp in zip(self._state.tracked, self._stamps, strict=True) if stamp is None]
        names = [self._prefix + name for name in (*unstamped, *changed)]
        facts = (
            stamp_of(Path(__file__).stat()),
            (self._state.commit, self._state.prefix, self._prefix),
            sorted(self._files().items()),
            (digest_of(index.read_bytes()), len(self._stamps)),
            git_text(self._root, "for-each-ref", "refs/tags", "refs/replace"),
            [(name, os.path.lexists(self._root / name)) for name in changed],
            [(name, name in uploaded.files, uploaded.links.get(name), name in uploaded) for name in names],
            (sorted(uploaded.excluded), uploaded.exclude_patterns),
            [(name, self._may_send(name)) for name in (*changed, *self._removed_by_commit())],
        )
        return digest_of(repr(facts).encode())

    def _removed_by_commit(self) -> list[str]:
        options = ("-r", "-m", "--no-commit-id", "--relative", "--name-only", "--diff-filter=D", "-z")
        try:
            return list(map(os.fsdecode, git_names(self._root, "diff-tree", *options, self._state.commit) or ()))
        except BadRequest:  # a partial clone may lack the parents' trees, which the run then lacks too
            return []

    def _files(self) -> dict[str, bytes]:
        files = filter(Path.is_file, self._directory.rglob("*"))
        return {path.relative_to(self._directory).as_posix(): path.read_bytes() for path in files}

    def _fill(self, index: Path) -> list[str]:
        """Write the index and the references. Returns the objects to pack."""
        state = self._state
        history = history_of(self._root, state.commit)
        if history.is_partial:
            count = len(history.commits)
            self._has_whole_history = False
            self._warnings.append(
                f"Not uploaded (long git history): commits and tags before the newest {count}. In such a repository, "
                "`git grep HEAD` skips the content that was not uploaded, and can exit 0"
            )
        if git_text(self._root, "replace", "--list"):
            self._warnings.append("Not uploaded (objects of `git replace`): git in the run shows the original history")
        trees = dict(self._trees())
        committed = self._entries(next(iter(trees.values())))
        trees |= self._parents_without_excluded_changes(trees, committed)
        earlier = [self._entries(tree) for tree in list(trees.values())[1:]]
        staged = list(self._staged())
        blobs = self._blobs(committed, staged, earlier)
        self._write_index(index, staged, blobs)
        changed = [entry for entry in (*committed, *staged) if entry.name in state.changed]
        self._warn(_DIFF_FAILS, self._excluded(changed))
        removed = _removed(committed, staged) + [entry for parent in earlier for entry in _removed(parent, committed)]
        if any(entry.id not in blobs for entry in removed):  # the search for renamed files would read that content
            self._write("config", "[diff]\nrenames = false\n")

        subtrees = [entry.id for entries in (committed, *earlier) for entry in entries if entry.mode == _TREE]
        if unsent := {entry.id for entry in staged if entry.mode != _SUBMODULE} - blobs - {one.id for one in committed}:
            rows = _lines(f"100644 blob {blob}\t{blob}" for blob in unsent)  # git misses only what an object names
            subtrees.append(self._git("mktree", "--missing", given=rows).strip())
        references = {f"refs/replace/{top}": tree for top, tree in trees.items() if top != tree} | history.tags
        if self._branch:
            references[self._branch] = state.commit
        self._write("packed-refs", _lines(f"{references[name]} {name}" for name in sorted(references)))
        return [*history.commits, *self._tag_objects(history.tags.values()), *trees.values(), *subtrees, *sorted(blobs)]

    def _tag_objects(self, tags: Iterable[str]) -> list[str]:
        """With the tags that these tags point to."""
        options = ("--objects", "--no-object-names", "--no-walk", "--filter=tree:0", "--stdin")
        given = _lines(tags)
        return self._git("rev-list", *options, given=given).split() if given else []

    def _trees(self) -> Iterator[tuple[str, str]]:
        """The top tree and the uploaded directory's tree, of the commit and then of its parents, for `git show`."""
        commits = self._git("rev-parse", self._state.commit, f"{self._state.commit}^@").split()
        names = _lines(f"{commit}:{path}" for commit in commits for path in ("", self._state.prefix))
        lines = self._git("cat-file", "--batch-check=%(objectname)", given=names).removesuffix("\n").split("\n")
        for top, tree in zip(lines[::2], lines[1::2], strict=True):
            if not top.endswith(" missing"):  # as in a partial clone
                yield top, self._git("mktree").strip() if tree.endswith(" missing") else tree

    def _parents_without_excluded_changes(self, trees: Mapping[str, str], committed: list[_Entry]) -> dict[str, str]:
        """A new tree for each parent that differs from the commit in an excluded file, by the parent's top tree."""
        excluded_now = self._excluded(committed)
        is_first_commit = not self._git("rev-parse", f"{self._state.commit}^@")
        if is_first_commit and excluded_now:  # there is no parent to replace
            self._write("config", "[log]\nshowRoot = false\n")
            self._warn(f"{_LEFT_OUT} all changes of the first commit, which has", excluded_now)
        new_trees = {}
        left_out: set[_Entry] = set()
        for top, tree in list(trees.items())[1:]:
            excluded_before = self._excluded(self._entries(tree))
            if excluded_before != excluded_now:
                new_trees[top] = self._edited_tree(tree, remove=excluded_before, add=excluded_now)
                left_out |= excluded_before ^ excluded_now
        self._warn(f"{_LEFT_OUT} the last commit's changes to", left_out)
        return new_trees

    def _excluded(self, entries: Iterable[_Entry]) -> set[_Entry]:
        """The files whose content may not be sent."""
        files = (entry for entry in entries if entry.mode not in (_TREE, _SUBMODULE))
        return {entry for entry in files if not self._may_send(entry.name)}

    def _edited_tree(self, tree: str, *, remove: Iterable[_Entry], add: Iterable[_Entry]) -> str:
        rows = [f"0 {entry.id}\t{entry.name}\0" for entry in remove]  # mode 0 removes an entry
        rows += [f"{entry.mode} {entry.id}\t{entry.name}\0" for entry in add]
        with tempfile.TemporaryDirectory(prefix="orch-") as directory:
            index = f"{directory}/index"
            self._git("read-tree", tree, GIT_INDEX_FILE=index)
            self._git("update-index", "-z", "--index-info", given="".join(rows), GIT_INDEX_FILE=index)
            return self._git("write-tree", "--missing-ok", GIT_INDEX_FILE=index).strip()

    def _warn(self, text: str, files: Iterable[_Entry]) -> None:
        names = sorted({self._prefix + entry.name for entry in files})
        if names:
            self._warnings.append(f"{text}: {listed(names)}")

    def _entries(self, tree: str) -> list[_Entry]:
        rows = _rows(self._git("ls-tree", "-r", "-t", "-z", tree))
        return [_Entry(name, mode, object_id) for (mode, _, object_id), name in rows]

    def _staged(self) -> Iterator[_Entry]:
        for fields, name in _rows(self._git("ls-files", "--stage", "-z", in_original=True)):
            yield _Entry(name, *fields)

    def _may_send(self, name: str) -> bool:
        """Whether the versions of a file may leave this machine. A file that stays here keeps its versions here."""
        path = self._prefix + name
        return path in self._uploaded or not (os.path.lexists(self._root / name) or self._uploaded.would_omit(path))

    def _blobs(self, committed: list[_Entry], staged: list[_Entry], earlier: list[list[_Entry]]) -> set[str]:
        """The content to send: first that of `git diff`, then that of `git show`, then that of unchanged files."""

        def ids(entries: Iterable[_Entry]) -> set[str]:
            return {one.id for one in entries if one.mode not in (_TREE, _SUBMODULE) and self._may_send(one.name)}

        changed = ids(entry for entry in (*committed, *staged) if entry.name in self._state.changed)
        shown = ids(entry for parent in earlier for entry in set(parent).symmetric_difference(committed))
        present = ids(entry for entry in (*committed, *staged) if self._prefix + entry.name in self._uploaded)
        sizes = self._sizes(changed | shown | present)
        blobs = _fitting(changed, sizes, CHANGED_BYTES)
        blobs |= _fitting(shown - blobs, sizes, CHANGED_BYTES - sum(sizes[blob] for blob in blobs))
        self._room = CHANGED_BYTES - sum(sizes[blob] for blob in blobs)
        return blobs | _fitting(present - changed - blobs, sizes, UNCHANGED_BYTES)

    def _sizes(self, blobs: Iterable[str]) -> dict[str, int]:
        """Of those blobs that the user's repository has."""
        lines = self._git("cat-file", "--buffer", "--batch-check=%(objectname) %(objectsize)", given=_lines(blobs))
        return {blob: int(size) for blob, size in map(str.split, lines.splitlines()) if size != "missing"}

    def _write_index(self, original: Path, staged: list[_Entry], blobs: set[str]) -> None:
        """An upload keeps sizes and modification times, so the index stays valid, and git in the run sees new edits."""
        changed = self._state.changed
        skipped = {entry.name for entry in staged if not self._arrives_as_is(entry)}
        if self._state.prefix:
            skipped.update(entry.name for entry in staged if entry.id not in blobs)  # too large to hash for each run
            added = [*staged, *self._rest_of_repository()]
            skipped.update(entry.name for entry in added[len(staged) :])
            self._git("read-tree", "--empty")
        else:
            shutil.copy2(original, self._directory / "index")
            options = ("--no-split-index", "--no-untracked-cache", "--force-write-index")
            self._git("update-index", *options, in_original=True, GIT_INDEX_FILE=f"{self._directory}/index")
            added = self._edited(staged) if changed else []
        if added:
            self._add_to_index(added)
        if self._state.prefix and changed:
            self._announce()
        self._skip(skipped - changed)
        refresh = ("update-index", "-q", "--unmerged", "--ignore-submodules", "--refresh")
        self._git(*refresh, in_original=not self._state.prefix, GIT_INDEX_FILE=f"{self._directory}/index")
        if self._state.prefix:  # without the top's attributes and the index's flags, a clean file can seem changed
            differing = self._git("diff-files", "--name-only", "--ignore-submodules", "-z").split("\0")[:-1]
            self._skip(set(differing) - changed)
        absent = [name for name in skipped & changed if self._prefix + name not in self._uploaded]
        if withheld := sorted(self._prefix + name for name in absent if os.path.lexists(self._root / name)):
            self._warnings.append(
                f"Warning: changed but not uploaded, so git in the run reports as deleted: {listed(withheld)}"
            )

    def _add_to_index(self, entries: Iterable[_Entry]) -> None:
        """The entries get no times and no flags."""
        rows = (f"{entry.mode} {entry.id} {entry.stage}\t{entry.name}\0" for entry in entries)
        self._git("update-index", "-z", "--index-info", given="".join(rows))

    def _announce(self) -> None:
        """Repeat `git add --intent-to-add`, whose flag a new index lacks."""
        if names := self._git("diff-files", "--relative", "--name-only", "--diff-filter=A", "-z", in_original=True):
            self._git("update-index", "-z", "--force-remove", "--stdin", given=names)
            options = ("--intent-to-add", "--force", "--pathspec-from-file=-", "--pathspec-file-nul")
            self._git("add", *options, given=names, GIT_LITERAL_PATHSPECS="1")

    def _skip(self, names: set[str]) -> None:
        """Git in the run takes these files as unchanged."""
        if names:
            self._git("update-index", "-z", "--skip-worktree", "--stdin", given="\0".join([*names, ""]))

    def _edited(self, staged: list[_Entry]) -> list[_Entry]:
        """Adding these entries again clears their times: the run compares only whole seconds."""
        options = ("--name-only", "--diff-filter=M", "-z")
        names = set(self._git("diff-files", *options, in_original=True).split("\0")) & self._state.changed
        return [entry for entry in staged if entry.name in names]

    def _arrives_as_is(self, entry: _Entry) -> bool:
        name = self._prefix + entry.name
        if entry.mode == _SUBMODULE:
            return name in self._uploaded.directories
        if entry.mode != _LINK:
            return name in self._uploaded.files
        link = self._root / entry.name
        target = self._uploaded.links.get(name)
        return target is not None and os.readlink(link) == os.path.relpath(target, link.parent)  # noqa: PTH115

    def _rest_of_repository(self) -> list[_Entry]:
        """Name the new top. Returns the entry for changes outside the uploaded subdirectory."""
        notice = f"Not uploaded (the rest of the repository): git in the run has {self._state.prefix} as its top"
        if not any(name.startswith("../") for name in self._state.changed):
            self._warnings.append(notice)
            return []
        self._warnings.append(f"{notice}, and shows the changes elsewhere as the file {OTHER_CHANGES}")
        return [_Entry(OTHER_CHANGES, "100644", self._git("hash-object", "-w", "--stdin").strip())]

    def _write(self, name: str, text: str) -> None:
        """Appends to a file."""
        path = self._directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab") as file:
            file.write(os.fsencode(text))

    def _git(self, *words: str, given: str = "", in_original: bool = False, **variables: str) -> str:
        """Run a command in the new repository, or in the user's. Raises: OSError."""
        environment = dict(os.environ)
        if not in_original:  # in a hook, git's variables name the user's repository and index
            environment = {name: value for name, value in environment.items() if not name.startswith("GIT_")}
            environment.update(GIT_DIR=str(self._directory), GIT_WORK_TREE=str(self._root))
        command = ["git", *(word for setting in _PLAIN for word in ("-c", setting)), *words]
        done = subprocess.run(
            command, cwd=self._root, env=environment | variables, input=os.fsencode(given), capture_output=True
        )
        if done.returncode:
            raise OSError(f"git {words[0]} failed in {self._root}: {done.stderr.decode(errors='replace').strip()}")
        return os.fsdecode(done.stdout)


def _cached(root: Path) -> _Built:
    try:
        return msgspec.msgpack.decode(user_cache.load(_CACHE, os.fsencode(root)), type=_Built)
    except msgspec.DecodeError:
        return _Built(b"", "", {}, [], [], [], 0)


def _with_promisors(files: dict[str, bytes]) -> dict[str, bytes]:
    return files | {name.removesuffix("pack") + "promisor": b"" for name in files if name.endswith(".pack")}


def _fitting(blobs: set[str], sizes: Mapping[str, int], room: int) -> set[str]:
    """The smallest blobs whose sizes add up to at most `room`."""
    chosen = set()
    for size, blob in sorted((sizes[blob], blob) for blob in blobs if blob in sizes):
        room -= size
        if room >= 0:
            chosen.add(blob)
    return chosen


def _lines(texts: Iterable[str]) -> str:
    return "".join(f"{text}\n" for text in texts)


def _rows(listing: str) -> Iterator[tuple[list[str], str]]:
    """The fields and the name of each entry."""
    for row in listing.split("\0")[:-1]:
        fields, _, name = row.partition("\t")
        yield fields.split(), name


def _removed(before: list[_Entry], after: list[_Entry]) -> list[_Entry]:
    names = {entry.name for entry in after if entry.mode != _TREE}
    return [entry for entry in before if entry.mode != _TREE and entry.name not in names]


def _configuration(root: Path, commit: str, digits: int) -> str:
    is_sha256 = len(commit) == 64
    lines = ["[core]", f"repositoryformatversion = {int(is_sha256)}", f"abbrev = {digits}"]
    lines += ["checkstat = minimal", "trustctime = false"]
    for line in git_text(root, "config", "--get-regexp", _SETTINGS).splitlines():
        lines.append(line.removeprefix("core.").replace(" ", " = ", 1))
    lines += ["[gc]", "auto = 0", "[submodule]", "active = ."]
    if is_sha256:
        lines += ["[extensions]", "objectformat = sha256"]
    if url := public_url(git_text(root, "config", "--local", "--get", "remote.origin.url")):
        lines += ['[remote "origin"]', f"url = {url}"]
    return _lines(lines)


def public_url(url: str) -> str:
    """A remote's address without its user, password and query. Empty for a local path, and for an unusual form."""
    place = r"[\w.-]+(?::\d+)?/[\w./~%+-]*"
    if parts := re.fullmatch(rf"((?:https?|ssh|git)://)(?:[^/?#]*@)?({place})(?:\?[^@]*)?", url):
        return parts[1] + ("git@" if url.startswith("ssh://git@") else "") + parts[2]
    return url if re.fullmatch(r"git@[\w.-]+:[\w./~+-]+", url) else ""
