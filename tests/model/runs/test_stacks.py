"""The report of `orch job stacks`, and which ranks the report calls odd."""

from orch.model.runs.stacks import AllocStacks, ThreadStack, odd_ones, report
from tests.support.cases import cases


def thread(*frames, name="MainThread", task="main", pid=1, is_stopped=False):
    return ThreadStack(task=task, pid=pid, thread=name, frames=frames, is_stopped=is_stopped)


def ranks(*threads):
    return {rank: AllocStacks(threads=tuple(own)) for rank, own in enumerate(threads)}


USUAL = [thread("train")]
ODD = [thread("load")]


@cases(
    "stacks, verdict",
    no_ranks=({}, ""),
    one_stopped_thread=(ranks(ODD, USUAL, [*USUAL, thread("a", is_stopped=True)]), "a process of rank 2 is stopped"),
    minority=(ranks(ODD, USUAL, ODD, USUAL, USUAL), "the stacks of ranks 0, 2 differ from the others"),
    two_halves=(ranks(ODD, USUAL, ODD, USUAL), ""),
    other_helper_thread=(ranks(USUAL, USUAL, [*USUAL, thread("a", name="Thread-1")]), ""),
    rank_without_stacks=(ranks(USUAL, USUAL, []), ""),
)
def test_verdict_on(stacks, verdict):
    assert odd_ones(stacks, "rank") == verdict


def test_main_threads_come_first_and_among_them_stopped_and_rare_stacks():
    stacks = ranks(
        [thread("poll", name="Thread-1"), thread("main", "train")],
        [thread("poll", name="Thread-2"), thread("main", "train"), thread("load", pid=7)],
        [thread("main", "train"), thread("main", "train", is_stopped=True), thread("work"), thread("work")],
        [thread("main", "train", is_stopped=True), thread("work"), thread("work")],
    )
    assert "\n".join(report(dict(reversed(stacks.items())), "rank")).split("\n\n") == [
        "ranks 2-3: main thread, 2 threads, STOPPED\n    main\n    train",
        "rank 1: main thread, host PID 7\n    load",
        "ranks 2-3: main thread, 4 threads\n    work",
        "ranks 0-2: main thread, 3 threads\n    main\n    train",
        "ranks 0-1: thread Thread-1, 2 threads\n    poll\n",
    ]


def test_several_tasks_are_named_and_each_problem_is_shown_once():
    stacks = {
        0: AllocStacks(threads=(thread("a"), thread("a", task="log")), problems=("no py-spy",)),
        5: AllocStacks(problems=("no py-spy", "timed out")),
    }
    assert [line for line in report(stacks, "allocation") if line.startswith("alloc")] == [
        "allocation 0: task main, main thread, host PID 1",
        "allocation 0: task log, main thread, host PID 1",
        "allocations 0, 5: no py-spy",
        "allocation 5: timed out",
    ]
