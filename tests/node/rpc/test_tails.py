"""A finished task's log is found, and read whole, although a collection moves the log to the spool."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.model.errors import NotFound, SystemFailure
from orch.node.rpc import streams, tails
from tests.node.mock_node import exit_task, mock_job, outcome, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until

WORDS = b"last words"


@pytest.fixture
def alloc_id(node):
    runner = start(node, mock_job({"Config": {"run_for": "1h", "stdout_string": WORDS.decode()}}))
    exit_task(runner)
    outcome(runner)
    wait_until(lambda: runner.alloc.is_client_terminal, "the report")
    return runner.alloc.id


def collect_before(node, patch, name):
    """The collection happens at the first call of this function of `tails`."""
    function = getattr(tails, name)
    patch.setattr(tails, name, lambda *arguments: (node.client.collect(), function(*arguments))[1])


@pytest.mark.parametrize("moved", ["never", "before", "during"])
def test_a_log_is_sent_to_its_namespaces_store(node, alloc_id, monkeypatch, moved):
    spaces = []
    monkeypatch.setattr(tails, "Remote", lambda *_, is_node, space: nullcontext(spaces.append(space)))
    monkeypatch.setattr(tails, "Sender", lambda _: nullcontext(SimpleNamespace(add=bytes, flush=lambda: None)))
    if moved == "before":
        node.client.collect()
    elif moved == "during":
        collect_before(node, monkeypatch, "_measure")
    content = tails.send_log(node.client, "team", alloc_id, "main", "stdout")
    assert (content.size, content.chunks, set(spaces)) == (len(WORDS), WORDS, {"team"})
    with pytest.raises(NotFound):
        tails.send_log(node.client, "team", alloc_id, "main", "stderr")


def test_the_tail_of_a_log_that_moves_during_the_read(node, alloc_id, monkeypatch):
    collect_before(node, monkeypatch, "_with_end")
    assert [tail.data for tail in tails.log_tails(node.client, {"alloc_ids": [alloc_id], "limit": 100})[alloc_id]] == [
        WORDS
    ]


@pytest.fixture
def open_log(node, alloc_id, monkeypatch):
    monkeypatch.setattr(streams, "Flow", iter)
    request = {"alloc_id": alloc_id, "task": "main", "kind": "stdout", "offset": 5, "origin": "start"}
    return lambda **more: streams.logs(node.client, {**request, "follow": False, "plain": True, **more})


@cases("is_collected", in_place=False, spooled=True)
def test_a_reader_of_history_gets_the_log(node, open_log, is_collected):
    if is_collected:
        node.client.collect()
    assert b"".join(open_log(with_spool=True)) == WORDS[5:]


def test_another_reader_gets_no_spooled_log(node, open_log):
    node.client.collect()
    with pytest.raises(NotFound):
        open_log()


def test_a_log_that_moves_during_a_stream_does_not_look_whole(node, open_log):
    parts = open_log()
    next(filter(None, parts))
    node.client.collect()
    with pytest.raises(SystemFailure, match="has moved the log"):
        list(parts)
