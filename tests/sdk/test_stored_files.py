"""Which stored files a download takes, and what it says about the others."""

import asyncio
import os

import pytest

from orch.common.run_data.remote import Remote
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind
from orch.model.errors import Forbidden, NotFound, Timeout
from orch.sdk.jobs.stored_files import Wanted, files_note, take
from tests.sdk.spaces import in_code, texts_below
from tests.support.cases import cases
from tests.support.projects import write

OUTPUT = Entry(b"local/code/out/a")
EDIT = Entry(b"local/code/book.ipynb", uploaded_digest=bytes(32))
NEW = Entry(b"local/code/plot.png")
MIXED = {
    "files": {"out/a": "output", "ckpt/b": "checkpoint"},
    "unchanged": {"out/c": "uploaded output", "ckpt/d": "uploaded checkpoint"},
    "edits": {"book.ipynb": "edit"},
    "new": {"plot.png": "new"},
}


def download(space, directory, **settings):
    """The files and the warnings."""
    warnings = []
    take(space.client, space.key, Wanted(**settings), directory, warnings.append)
    return texts_below(directory), warnings


def warnings_of(space):
    warnings = []
    take(space.client, space.key, Wanted(), None, warnings.append)
    return warnings


@cases(
    "settings, files, names_edits",
    outputs=({}, {"out/a": "output", "out/c": "uploaded output"}, True),
    checkpoint=({"checkpoint": True}, {"ckpt/b": "checkpoint", "ckpt/d": "uploaded checkpoint"}, True),
    edits=({"edits": True}, {"book.ipynb": "edit"}, False),
)
@pytest.mark.parametrize("is_async", [False, True])
async def test_a_handle_downloads_one_kind_of_file_of_the_chosen_generation(
    space, tmp_path, caplog, settings, files, names_edits, is_async
):
    job = space.register()
    chosen = space.store(**MIXED)
    space.store({"out/a": "later", "ckpt/b": "later"}, edits={"book.ipynb": "later"})
    settings = {"wait": False, "generation": chosen, **settings}
    paths = await job.download_async(tmp_path, **settings) if is_async else job.download(tmp_path, **settings)
    assert texts_below(tmp_path) == files
    assert sorted(paths) == [tmp_path / name for name in files]
    assert "no -output names them: plot.png" in caplog.text
    assert ("book.ipynb" in caplog.text) == names_edits


@cases(
    "settings, error, message",
    no_outputs=({}, NotFound, "has stored no outputs"),
    no_checkpoint=({"checkpoint": True}, NotFound, "has stored no checkpoint"),
    no_edits=({"edits": True}, NotFound, "has stored no edits"),
    two_kinds=({"edits": True, "checkpoint": True}, TypeError, "either edits or checkpoint"),
    an_unknown_generation=({"generation": "0123abcd"}, NotFound, "has no generation '0123abcd'"),
)
def test_a_download_without_files_is_an_error(space, tmp_path, settings, error, message):
    job = space.register()
    space.store()
    with pytest.raises(error, match=message):
        job.download(tmp_path, wait=False, **settings)


def test_a_download_waits_for_the_end_of_the_job_and_takes_the_newest_files(space, tmp_path):
    job = space.register(task={"Orch": {"Outputs": ["local/code/out"]}})
    first, second = space.store({"out/a": "first"}), space.store({"out/a": "second"})
    with pytest.raises(Timeout):
        job.download(tmp_path, timeout=0)
    space.stop(job)
    assert [path.read_text() for path in job.download(tmp_path)] == ["second"]
    assert [generation.id for generation in job.generations()] == [second, first]


def test_a_run_that_only_deleted_an_output_has_changes(space, tmp_path):
    job = space.register()
    write(tmp_path, {"out/a": "old"})
    space.store(removed=(Entry(b"local/code/out/a", uploaded_digest=digest_of(b"old")),))
    assert job.download(tmp_path, wait=False) == []
    assert not (tmp_path / "out/a").exists()


def test_outputs_that_the_run_left_alone_are_found_also_if_nothing_is_written(space, tmp_path):
    job = space.register()
    space.store(unchanged={"out/a": "same"})
    assert job.download(tmp_path, wait=False) == [tmp_path / "out/a"]
    assert job.download(tmp_path, wait=False) == []


def test_an_absolute_link_to_a_file_of_the_task_becomes_relative(space, tmp_path):
    space.register()
    link = Entry(b"local/code/out/last/model", Kind.SYMLINK, target=b"/task/local/code/out/step-3")
    space.store(entries=(link,), local_directories=(b"/task/local",))
    download(space, tmp_path)
    assert os.fspath((tmp_path / "out/last/model").readlink()) == "../step-3"


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_file_on_which_the_ranks_differ_is_named(space, tmp_path, is_chosen):
    space.register()
    for rank in (0, 1):
        files = {"out/same": "same", "out/mixed": f"rank {rank}", f"out/own{rank}": "own"}
        generation = space.store(files, part={"number": 1, "rank": rank, "ranks": 2})
    files, (warning,) = download(space, tmp_path, generation=generation * is_chosen)
    assert sorted(files) == ["out/mixed", "out/own0", "out/own1", "out/same"]
    assert "different versions of out/mixed;" in warning


@pytest.mark.parametrize("is_chosen", [False, True])
def test_suspect_files_come_with_the_reason(space, tmp_path, is_chosen):
    space.register()
    generation = space.store({"out/a": "a"}, part={"origin": "failure", "suspicion": "the task failed"})
    _, warnings = download(space, tmp_path, generation=generation * is_chosen)
    assert warnings == ["Warning: these files may be incomplete, because the task failed"]


def test_an_exit_that_changed_nothing_does_not_clear_a_suspicion(space):
    space.register()
    suspect = space.store({"out/a": "a"}, part={"origin": "failure", "suspicion": "the task failed"})
    space.store({"out/a": "a"}, part={"origin": "exit", "repeats": suspect})
    assert warnings_of(space) == ["Warning: these files may be incomplete, because the task failed"]


@cases(
    "before, after, is_taken",
    another_priority=({"Outputs": ["local/code/out"]}, {}, True),
    a_published_path=({"Publish": ["model:local/code/out"]}, {}, True),
    only_a_checkpoint=({"Checkpoint": "local/code/ckpt"}, {}, True),
    another_input=({"Outputs": ["local/code/out"]}, {"Inputs": ["corpus:local/data"]}, False),
    another_output=({"Outputs": ["local/code/out"]}, {"Outputs": ["local/code/other"]}, False),
)
def test_files_count_only_while_the_job_does_the_same_work(space, tmp_path, before, after, is_taken):
    write(tmp_path, {"rows": "1"})
    space.cluster.data.put("corpus", tmp_path)
    space.register(task={"Orch": before})
    space.store({"out/a": "abc"}, unchanged={"out/b": "de"})
    space.register(task={"Orch": before | after}, Priority=60)
    assert sorted(take(space.client, space.key, Wanted(), None).tree.files()) == (
        ["out/a", "out/b"] if is_taken else []
    )


@cases(
    "fields, lines",
    only_outputs=({"entries": (OUTPUT,)}, []),
    an_edit=({"edited": (EDIT,)}, ["`orch outputs -edits run` downloads: book.ipynb"]),
    a_new_file=({"edited": (NEW,)}, ["stored, although no -output names them: plot.png", "orch outputs -new run"]),
    no_declared_outputs=({"edited": (NEW, EDIT), "outputs": ()}, ["wrote book.ipynb, plot.png", "orch outputs run"]),
    large_files=({"left": in_code("big"), "left_count": 3}, ["only on the node: big and 2 more"]),
    lost_changes=({"unstored": in_code("gone"), "unstored_count": 2}, ["only on the node: gone and 1 more"]),
    hidden_edits=({"hidden_edits": 4}, ["4 other file(s), which only a token with read-fs may download"]),
)
def test_the_note_names_what_the_run_changed_outside_its_outputs(space, fields, lines):
    space.register()
    space.store(**fields)
    note = files_note(space.client, space.key).splitlines()
    assert all(line.endswith(end) for line, end in zip(note, lines, strict=True)), note


def test_the_note_after_a_download_of_edits_still_names_the_lost_changes(space):
    space.register()
    space.store(edited=(EDIT,), unstored=in_code("gone"), unstored_count=1)
    note = take(space.client, space.key, Wanted("edits"), None).note
    assert note.endswith("only on the node: gone") and "book.ipynb" not in note


@cases("wanted", outputs=Wanted(), new_files=Wanted("new files"), a_path=Wanted(paths=["a"]), all=Wanted(paths=["."]))
def test_files_that_the_token_may_not_read_are_not_reported_as_absent(space, wanted):
    space.register()
    space.store(hidden_edits=2, outputs=())
    with pytest.raises(Forbidden, match=r"its 2 file\(s\) that no -output names need a token with read-fs"):
        take(space.client, space.key, wanted, None)


def test_a_list_of_no_files_does_not_recommend_itself(space):
    space.register()
    with pytest.raises(NotFound, match=r"has stored no files$"):
        take(space.client, space.key, Wanted(paths=["."]), None)


def test_all_files_of_a_run_without_outputs_are_its_outputs(space, tmp_path, caplog):
    job = space.register()
    space.store(edits={"book": "edit"}, new={"plot": "new"}, outputs=())
    job.download(tmp_path, wait=False)
    assert texts_below(tmp_path) == {"book": "edit", "plot": "new"} and not caplog.text


@cases(
    "paths, settings, names",
    an_output=(["out/a"], {}, ["out/a"]),
    a_directory_with_an_unchanged_upload=(["./out/"], {}, ["out/a", "out/c"]),
    files_of_any_role=(["ckpt/b", "plot.png", "book.ipynb"], {}, ["book.ipynb", "ckpt/b", "plot.png"]),
    only_the_checkpoint=(["."], {"checkpoint": True}, ["ckpt/b", "ckpt/d"]),
)
def test_paths_choose_files(space, tmp_path, paths, settings, names):
    job = space.register()
    space.store(**MIXED)
    assert sorted(job.download(tmp_path, paths=paths, wait=False, **settings)) == [tmp_path / name for name in names]
    assert sorted(texts_below(tmp_path)) == names


def test_only_the_chunks_of_the_chosen_files_are_fetched(space, tmp_path, monkeypatch):
    job = space.register()
    space.store({f"out/{letter}": letter * PACKED_BYTES for letter in "abc"})
    fetched, get = [], Remote.get
    monkeypatch.setattr(Remote, "get", lambda remote, digest: fetched.append(digest) or get(remote, digest))
    job.download(tmp_path, paths=["out/b"], wait=False)
    assert fetched == [digest_of(b"b" * PACKED_BYTES)]


@cases(
    "paths, settings, error, message",
    a_misspelling=(["out/a", "plot.pgn"], {}, NotFound, "nothing at plot.pgn: the nearest name is plot.png"),
    nothing_near=(["zzz"], {}, NotFound, r"nothing at zzz: `orch job outputs -list run \.` lists"),
    another_role=(["out/a"], {"checkpoint": True}, NotFound, "nothing at out/a in its checkpoint"),
    only_on_the_node=(["big"], {}, NotFound, "only on its node"),
    no_list=("out/a", {}, TypeError, r"a list, such as \['out/a'\]"),
)
def test_a_missing_path_is_an_error_before_any_file_is_written(space, tmp_path, paths, settings, error, message):
    job = space.register()
    space.store(**MIXED, left=in_code("big"), left_count=1)
    with pytest.raises(error, match=message):
        job.download(tmp_path, paths=paths, wait=False, **settings)
    assert not texts_below(tmp_path)


@pytest.mark.parametrize("suspect", [0, 1])
def test_the_suspicion_of_any_task_is_reported(space, suspect):
    space.register()
    for number in (0, 1):
        suspicion = {"origin": "failure", "suspicion": "the task failed"} if number == suspect else {}
        space.store({f"out/{number}": "a"}, part={"slot": str(number) * 8, **suspicion})
    assert warnings_of(space) == ["Warning: these files may be incomplete, because the task failed"]


async def test_an_async_download_has_its_timeout(space, tmp_path):
    with pytest.raises(Timeout):
        await asyncio.wait_for(space.register().download_async(tmp_path, timeout=0), 10)
