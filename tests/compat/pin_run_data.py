"""The run data of a fixture: finished, interrupted, queued, collected and archived runs. `test_run_data.py` reads them.

Every run needs a node with the metadata `stage`, and sees that value as `$STAGE`. The fixture's node has the stage
`before` and then loses the key, so unfinished runs wait for a node that a test adds.
"""

import asyncio
import os
import sys
import time

import orch
from orch.model.command import HistoryUpdate
from tests.compat.pin_run_kinds import KindRecorder
from tests.support.cluster import until
from tests.support.projects import write
from tests.support.wait import wait_until

TIMEOUT = 120
PROJECT = {
    "data/größe.txt": "uploaded",
    "produce.py": """
        import os, pathlib, sys

        name, lines = sys.argv[1:]
        out = pathlib.Path("out")
        (out / "deep/empty").mkdir(parents=True)
        (out / "name.txt").write_text(name)
        (out / "deep/größe.txt").write_bytes(pathlib.Path("data/größe.txt").read_bytes())
        (out / "weights.bin").write_bytes(bytes(range(251)) * 20_000)
        (out / "run.sh").write_text("#!/bin/sh")
        (out / "run.sh").chmod(0o755)
        os.symlink("name.txt", out / "latest")
        for number in range(int(lines)):
            print(name, number, "." * 100)
        print(name, "warns", file=sys.stderr)
    """,
    "item.sh": """
        index=$ORCH_ARRAY_INDEX
        [ $index -lt 3 ] || [ $STAGE = after ] || exec sleep 1000
        echo item $index $STAGE
        [ $index$STAGE != 1before ] || exit 3
        mkdir -p out
        echo $STAGE > out/stage.txt
        yes $index | head -c 3000000 > out/$index.bin
        ln -s $index.bin out/$index.link
    """,
    "notes.txt": "as uploaded",
    "model/config.json": "{}",
    "edit.sh": """
        echo edited > notes.txt
        echo weights > model/weights
        ln -s $PWD/model/weights model/latest
    """,
    "declare.sh": """
        echo whole > $ORCH_CHECKPOINT_DIR/state
        sh "$ORCH_SAVE_COMPLETE" -wait
        echo torn > $ORCH_CHECKPOINT_DIR/state
        exit 3
    """,
    "long_item.sh": """
        echo $STAGE >> $ORCH_CHECKPOINT_DIR/stages
        mkdir -p out
        cp $ORCH_CHECKPOINT_DIR/stages out
        case $ORCH_ARRAY_INDEX$STAGE in
            0before) exit 3 ;;
            1before) echo halfway; exec sleep 1000 ;;
        esac
    """,
    "resume.py": """
        import os, pathlib, time

        stage = os.environ["STAGE"]
        saved = pathlib.Path("checkpoints/step")
        os.makedirs("out", exist_ok=True)
        for step in range(int(saved.read_text()) if saved.exists() else 0, 6):
            if step == 3 and stage == "before":
                print("halfway")
                time.sleep(1000)
            with open("out/steps.txt", "a") as steps:
                print(step, stage, file=steps)
            saved.write_text(str(step + 1))
    """,
}


class RunRecorder:
    """Starts the runs. `jobs` has their IDs by kind."""

    def __init__(self, cluster, token, project):
        self.jobs = {}
        self._server = cluster.server
        self._client = orch.Client(cluster.address, token)
        self._project = project
        self._settings = {
            "cluster": orch.Cluster(self._client),
            "cpu": 10,
            "memory": "200MiB",
            "env": {"STAGE": "${meta.stage}"},
            "constraint": [orch.Constraint("${meta.stage}", "regexp", "before|after")],
        }
        self._kinds = KindRecorder(project.with_name("kinds"), self._settings)
        write(project, PROJECT)

    def expected(self):
        jobs = self.jobs | self._kinds.jobs
        return {"jobs": jobs, "endpoint_token": self._kinds.endpoint_token, "python": list(sys.version_info[:2])}

    async def add_history(self):
        """Garbage-collects every finished job, so this comes first. Only the archive keeps the job `archived`."""
        state = self._server.state
        await asyncio.to_thread(self._set_stage, "before")
        await asyncio.to_thread(self._finish, "collected", 3)
        await asyncio.to_thread(self._finish, "archived", 2000)

        def uploaded():
            rows = state().rows("job_history").values()
            return {row.job_id: row.key for row in rows if row.record and row.logs and not row.awaits_archive}

        await until(lambda: len(uploaded()) == 2)
        await asyncio.to_thread(self._client.put, "/v1/system/gc")
        await until(lambda: not list(state().jobs()) and len(uploaded()) == 2)  # a long log renews the record
        keys = (uploaded()[self.jobs["archived"]],)
        await self._server.replica.propose(HistoryUpdate(evicted=keys, evicted_outputs=keys))

    async def add_runs(self):
        state = self._server.state
        stopped = await asyncio.to_thread(self._interrupt_runs)
        await until(lambda: all(state().alloc(alloc_id).is_client_terminal for alloc_id in stopped))

    def _set_stage(self, stage):
        (node,) = self._client.get("/v1/nodes").data
        self._client.request("POST", "/v1/client/metadata", {"Meta": {"stage": stage}}, {"node_id": node["ID"]})
        next(row for row, _ in self._client.watch(f"/v1/node/{node['ID']}") if row["Meta"].get("stage") == stage)

    def _script(self, kind, script, *arguments, **settings):
        settings |= {"working_dir": self._project, "outputs": ["out"], **self._settings}
        run = orch.run_script(self._project / script, *arguments, **settings)
        self.jobs[kind] = run.id
        return run

    def _finish(self, kind, lines):
        self._script(kind, "produce.py", kind, str(lines)).wait("complete", timeout=TIMEOUT)

    def _shell(self, kind, script, **settings):
        run = orch.run_command("sh", script, working_dir=self._project, **settings, **self._settings)
        self.jobs[kind] = run.id
        return run

    def _start_long_items(self):
        """Item 0 has failed with a checkpoint, item 1 is running, and item 2 is cancelled."""
        settings = {"array": range(3), "max_parallel": 1, "outputs": ["out"], "item_directories": True}
        run = self._shell("long items", "long_item.sh", **settings)
        next(line for line in run.logs(follow=True) if "halfway" in line)
        run.cancel_items(2)
        wait_until(lambda: len(run.items()) == 2, "the failed item", timeout=TIMEOUT)
        return run

    def _interrupt_runs(self):
        """Returns the IDs of the allocations that are stopping."""

        def square(number):
            if number >= 3 and os.environ["STAGE"] == "before":
                time.sleep(1000)
            return number * number, os.environ["STAGE"]

        remote = orch.function(**self._settings)
        self._finish("finished", 3)
        self._kinds.finish_runs()
        large = remote(lambda: bytes(range(251)) * 40_000).submit()
        large.result(TIMEOUT)
        training = self._script("interrupted", "resume.py", checkpoint="checkpoints")
        sweep = remote(square).map(range(6), max_parallel=1)
        array = self._shell("array", "item.sh", array=range(6), max_parallel=1, outputs=["out"])
        long_items = self._start_long_items()
        self._shell("edits", "edit.sh", outputs=["model"]).wait("complete", timeout=TIMEOUT)
        declaring = self._shell(
            "declared", "declare.sh", retries=1, stall_timeout="1h", requeue_at_time_limit=True, time_limit="1h"
        )
        wait_until(lambda: declaring.status() == "dead", "the failure after a declared save", timeout=TIMEOUT)
        self.jobs |= {"large result": large.id, "map": sweep.id}
        wait_until(lambda: len(array.items()) == 3, "half of the array", timeout=TIMEOUT)
        next(line for line in training.logs(follow=True) if "halfway" in line)
        next(position for position, _ in sweep.as_completed() if position == 2)
        self._set_stage(None)
        self._script("queued", "produce.py", "queued", "3")
        self._kinds.queue_runs()
        running = (training, sweep, array, long_items)
        stopped = [self._client.get(f"/v1/job/{run.id}/allocations").data[0]["ID"] for run in running]
        for alloc_id in stopped:
            self._client.put(f"/v1/allocation/{alloc_id}/stop")
        return stopped
