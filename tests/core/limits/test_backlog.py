"""The order in which the namespaces' waiting work starts."""

from orch.core.limits.backlog import Backlog


def test_the_namespace_with_the_least_running_work_starts_first():
    backlog = Backlog(3, spare=0)
    started = [backlog.add(work[0], work) for work in ("a1", "a2", "c1", "a3", "b1")]
    assert started == [["a1"], ["a2"], ["c1"], [], []]
    assert backlog.finish("c") == ["b1"]
    assert backlog.finish("b") == ["a3"]


def test_only_waiting_work_can_be_withdrawn():
    backlog = Backlog(1, 0)
    assert [backlog.add("a", work) for work in (1, 2, 3, 4)] == [[1], [], [], []]
    assert [backlog.withdraw("a", work) for work in (1, 2, 2)] == [False, True, False]
    assert [backlog.finish("a") for _ in range(3)] == [[3], [4], []]
    assert not backlog.running and not backlog.waiting
