"""Runs from the command line: projects, arrays, waits, schedules, and work inside a run."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Final

from benchmarks.edit_loop import write_project
from benchmarks.streams import MB, System
from benchmarks.sweep.bench import Bench, allocs, beside, shell_job
from benchmarks.sweep.data import write_files
from benchmarks.sweep.rows import DURABLE, REMOTE, Row

ENTERS: Final = "orch authorizes the command, and relays it into the run's task; the peer works locally"
SERVES_SSH: Final = "ssh starts a second orch as its server; the two starts and their imports take 80% of the time"
RSYNCS: Final = (
    "the bytes pass through ssh, orch's SSH server and an exec session; for 200 MB, the server and the node alone use "
    "three to five times the CPU time of a local rsync"
)
ITEM: Final = "mkdir -p out; echo $ORCH_ARRAY_INDEX | tee out/$ORCH_ARRAY_INDEX"
EDIT: Final = "echo '# more' >>train.py"
YEARLY: Final = "0 0 1 1 *"


def projects(bench: Bench) -> Iterator[Row]:
    """A run in a git checkout, beside a copy of that checkout."""
    system = bench.orch()
    for files in bench.sizes(10, 20_000):
        project, size = bench.directory(), f"{files:,} files"
        write_project(project, files, size=2000, per_directory=100)
        run = bench.command(system, "orch run true", project)
        sync = bench.command(None, f"rclone sync --exclude '.git/**' . {bench.directory()}", project)
        row = Row("run true, first", size, run, "rclone sync", sync, needs=("rclone",), extra_work=REMOTE)
        yield row._replace(is_single=True)
        yield row._replace(name="run true, again", warms_up=True)
        edit = bench.command(None, EDIT, project)
        yield row._replace(name="run true, after an edit", before=edit, warms_up=True)
        ours = bench.command(system, "orch run -array 1-100 -max-parallel 2 true", project)
        yield Row("an array of 100", size, ours, "xargs", bench.command(None, _xargs(100, "true")), extra_work=REMOTE)


def runs(bench: Bench) -> Iterator[Row]:
    """Arrays, and the commands that follow a run."""
    system = bench.orch()
    for count in bench.sizes(10, 200):
        for name, flags in (("on 2 workers", "-max-parallel 2"), ("with the defaults", "")):
            ours = bench.command(system, f"orch run -array 1-{count} {flags} true")
            theirs = bench.command(None, _xargs(count, "true"))
            yield Row(f"an array {name}", f"{count} items", ours, "xargs", theirs, extra_work=REMOTE)
    for count in bench.sizes(10, 1000):
        words = f"cd $(mktemp -dp {bench.directory()}); "
        ours = bench.command(system, words + f"orch run -array 1-{count} -max-parallel 2 -output out sh -c '{ITEM}'")
        theirs = bench.command(None, words + _xargs(count, f"env ORCH_ARRAY_INDEX=@ sh -c '{ITEM}'"))
        yield Row("an array with outputs", f"{count:,} items", ours, "xargs", theirs, extra_work=REMOTE)
    attached = bench.command(system, "orch run echo a", prints="a")
    for words in ("logs -f", "wait"):
        ours = bench.command(system, f"orch {words} $(orch run -detach echo a)")
        yield Row(f"run -detach, then {words}", "", ours, "orch run", attached, extra_work="a second command starts")
    ended = bench.sh(system, "id=$(orch run -detach echo a); orch wait $id >/dev/null; echo $id")
    for words in ("ls", "status RUN", "logs RUN", "wait RUN", "retry RUN"):
        ours = bench.command(system, f"orch {words.replace('RUN', ended)}")
        peer, theirs = (
            ("orch run", attached) if "retry" in words else ("orch version", bench.command(None, "orch version"))
        )
        yield Row(f"orch {words}", "an ended run", ours, peer, theirs)


def _xargs(count: int, command: str) -> str:
    return f"seq {count} | xargs -P2 -I@ {command}"


def schedules(bench: Bench) -> Iterator[Row]:
    """A run's schedule, beside a periodic job of Nomad."""
    both = ours, nomad = bench.orch_and_nomad()
    periodic = shell_job("yearly", "true", kind="batch", Periodic={"Spec": YEARLY, "SpecType": "cron"})
    (file := bench.directory() / "yearly.json").write_text(json.dumps({"Job": periodic}))
    create = {"orch": f"orch run -cron '{YEARLY}' -name yearly true", "nomad": f"$CLI job run -json {file}"}

    def schedule(system: System) -> None:
        bench.sh(system, create[system.name])

    def launch(system: System) -> None:
        evaluation = system.client.put("/v1/job/yearly/periodic/force", {}).data["EvalID"]
        allocs(system, system.client.get(f"/v1/evaluation/{evaluation}").data["JobID"], "complete")

    def next_second() -> None:  # a launch's ID has its time in seconds
        time.sleep(1)

    yield beside(both, "run -cron", "", schedule, extra_work=f"orch uploads the directory; {DURABLE}")
    schedule(ours)
    schedule(nomad)
    extra_work = "orch's launch is a run, with an upload and an isolated task"
    yield beside(both, "a schedule's launch, until its end", "", launch, before=next_second, extra_work=extra_work)


def entering(bench: Bench) -> Iterator[Row]:
    """Shells, exec, SSH, rsync and the loop of edits."""
    system, project, files = bench.orch(), bench.directory(), bench.size(10, 2000)
    write_project(project, files)
    bench.sh(system, "orch run -detach -name box sleep 3600", project)
    bench.sh(system, "orch exec box true")
    on_terminal = "echo 'echo $((6 * 7)); exit' | script -qec 'orch shell {}' /dev/null | grep 42"
    exec_true = bench.command(system, "orch exec box true")
    yield Row("orch exec true", "", exec_true, "orch version", bench.command(None, "orch version"))
    for name, words, peer, theirs in (
        ("a new shell", "", "orch run", bench.command(system, "orch run true")),
        ("a shell in a run", "box", "orch exec", exec_true),
    ):
        yield Row(name, "", bench.command(system, on_terminal.format(words)), peer, theirs, needs=("script",))
    ssh_true = bench.command(system, "orch ssh box true")
    yield Row("orch ssh true", "", ssh_true, "orch exec", exec_true, needs=("ssh",), extra_work=SERVES_SSH)
    edit, ours = bench.command(None, EDIT, project), bench.command(system, "orch run -in box train.py", project, 0)
    local = bench.command(None, "python train.py", project)
    row = Row("run -in, after an edit", f"{files:,} files", ours, "python", local, extra_work=ENTERS)
    yield row._replace(before=edit, warms_up=True)
    yield from _rsync_rows(bench, system)


def _rsync_rows(bench: Bench, system: System) -> Iterator[Row]:
    (config := bench.directory() / "config").write_text(bench.sh(system, "orch ssh -config"))
    rsync, needs = f"rsync -a -e 'ssh -F {config}'", ("ssh", "rsync")
    shapes = [(1, bench.size(2, 200) * MB), (bench.size(100, 10_000), 2000)]
    for (count, each), name in zip(shapes, ("large", "many"), strict=True):
        source, copy = bench.directory(), bench.directory()
        size = write_files(source, count, each)
        send = bench.command(system, f"{rsync} {source}/ box.orch:{name}/")
        fetch = bench.command(system, f"{rsync} box.orch:{name}/ {copy}/fetched/")
        local = bench.command(None, f"rsync -a {source}/ {copy}/local/")
        clear = f"rm -rf {copy}/*; "
        row = Row("rsync into a run", size, send, "rsync", local, needs=needs, extra_work=RSYNCS)
        yield row._replace(before=bench.command(system, clear + f"orch exec box rm -rf {name}"))
        sent = bench.command(system, clear + f"{rsync} {source}/ box.orch:{name}/")
        yield row._replace(name="rsync out of a run", ours=fetch, before=sent)
