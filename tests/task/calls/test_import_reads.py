"""Which reads of a statement count as reads of the run's volumes and variables."""

import os
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from orch.task.calls.import_reads import LISTED, PROVIDED, UNSET, ImportReads
from tests.support.cases import cases


@pytest.fixture
def start(local, monkeypatch):
    """Starts to record. An audit hook cannot be removed, so the statements below raise their events by hand."""
    hooks = []
    monkeypatch.setattr(sys, "addaudithook", hooks.append)
    for name in ("supports_fd", "supports_dir_fd", "supports_follow_symlinks"):
        monkeypatch.setattr(os, name, set(getattr(os, name)))
    os.environ |= {"GIVEN": "1", "OTHER": "1"}
    (local / "data/sub").mkdir(parents=True)
    (local / "data/link").symlink_to("sub")
    (local / "mounted").symlink_to("data")
    Path("shortcut").symlink_to(local / "data/sub")

    def library(name, source):
        """The function `f` of a module that is not the user's."""
        names = {"__name__": name, "os": os}
        exec(source, names)
        return names.get("f")

    def start(stack):
        reads = ImportReads(["own"], ["GIVEN"], [f"{local}/mounted"])
        reads.start(into=stack)
        [audit] = hooks
        names = {"__name__": "own", "os": os, "audit": audit, "library": library, "V": f"{local}/data"}
        return reads, names

    return start


def kinds(reads):
    return reads.kinds([("own", range(1, 2))])


@cases(
    "statement, is_provided",
    stat=("os.stat(V)", True),
    lstat=("os.lstat(V + '/sub')", True),
    access=("os.access(V, os.R_OK)", True),
    readlink=("os.readlink(V + '/link')", True),
    free_space=("os.statvfs(V)", True),
    link_in_the_upload=("os.stat('shortcut')", True),
    similar_path=("os.access(V + 'base', os.R_OK)", False),
    descriptor=("audit('open', (1,))", False),
    open=("audit('open', (V + '/a', 'r'))", True),
    listdir=("audit('os.listdir', (V.encode(),))", True),
    scandir_of_the_working_directory=("os.chdir(V); audit('os.scandir', (None,))", True),
    database=("audit('sqlite3.connect', (V + '/a.db',))", True),
    other_event=("audit('os.chdir', (V,))", False),
    option_of_a_child=("audit('subprocess.Popen', ('ls', ['ls', '--from=' + V], None))", True),
    directory_of_a_child=("audit('subprocess.Popen', ('ls', ['ls'], V))", True),
    other_child=("audit('subprocess.Popen', ('ls', ['ls'], None))", False),
    argument_with_a_space=("os.symlink(V, 'a b'); audit('subprocess.Popen', ('ls', ['ls', 'a b'], None))", True),
    quoted_word_of_a_shell=("""audit('os.system', (f"true;ls '{V}'|wc",))""", True),
    class_body=("class C: os.stat(V)", True),
    shell=("audit('os.system', (f'wc <{V}/a'.encode(),))", True),
    call_of_a_library=("library('kit', 'def f(path): os.stat(path)')(V)", True),
    import_of_a_library=("library('kit', f'os.stat({V!r})')", False),
    given_variable_in_a_library=("library('kit', 'def f(): os.getenv(\"GIVEN\")')()", True),
    other_variable_in_a_library=("library('kit', 'def f(): os.getenv(\"OTHER\")')()", False),
    setting_of_the_standard_library=("library('logging.config', 'def f(): os.getenv(\"GIVEN\")')()", False),
    thread=("import threading; t = threading.Thread(target=os.stat, args=[V]); t.start(); t.join()", True),
)
def test_read_through(start, statement, is_provided):
    with ExitStack() as stack:
        reads, names = start(stack)
        exec(statement, names)
    assert kinds(reads) == ({PROVIDED} if is_provided else set())


def test_nothing_is_recorded_after_the_import(start):
    before = os.stat, type(os.environ), type(os.environb)
    with ExitStack() as stack:
        reads, names = start(stack)
        exec("from os import stat", names)
    exec("stat(V); audit('open', (V,)); os.getenv('GIVEN')", names)
    assert (kinds(reads), os.stat, type(os.environ), type(os.environb)) == (set(), *before)


def test_a_watched_function_supports_what_the_original_does(start):
    with ExitStack() as stack:
        start(stack)
        assert (os.stat in os.supports_fd, os.readlink in os.supports_fd) == (True, False)


def test_a_run_without_volumes_gets_no_audit_hook(monkeypatch):
    monkeypatch.setattr(sys, "addaudithook", pytest.fail)
    stat = os.stat
    with ExitStack() as stack:
        ImportReads(["own"], [], []).start(into=stack)
        assert os.stat is stat


@cases(
    "module, statement, expected",
    variable_that_the_import_has_set=("own", "os.environ['NEW'] = '1'; os.getenv('NEW')", {UNSET}),
    copy_of_the_environment=("own", "dict(os.environ)", {LISTED}),
    lookup_after_a_copy=("own", "dict(os.environ); os.environ['GIVEN']", {LISTED, PROVIDED}),
    module_with_a_name_of_the_standard_library=("code", "os.getenv('GIVEN')", {PROVIDED}),
)
def test_kinds_of_a(local, module, statement, expected):
    os.environ["GIVEN"] = "1"
    reads = ImportReads([module], ["GIVEN"], [])
    with ExitStack() as stack:
        reads.start(into=stack)
        exec(statement, {"__name__": module, "os": os})
    lines = [(module, range(1, 2))]
    assert reads.kinds(lines) == expected
    reads.confirm_listing(lines)
    assert reads.kinds(lines) == expected | ({PROVIDED} if LISTED in expected else set())
