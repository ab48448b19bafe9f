"""The steps of runs in a generated sequence: submissions, resumes, and attempts with each of their endings."""

import dataclasses
from functools import partial

import pytest
from msgspec.structs import replace

from orch.core.run_data import manifest as manifests
from orch.core.run_data import restore_plan, tree
from orch.core.run_data.data_trees import subtree
from orch.core.run_data.manifest import LEFT_ON_NODE, Manifest
from orch.core.state.run_data import stored
from orch.model.allocs.alloc import GangAttempt, TaskState
from orch.model.command import AllocClientUpdate, ApplyPlanResults, JobDeregister
from orch.model.errors import BadRequest
from orch.model.run_data.generations import by_preference, id_of, resume_records
from orch.model.run_data.named_data import candidate_name
from orch.model.run_data.stored import FINAL_NUMBER, RESUME_AFTER, Content, DataRecord, Part
from orch.model.runs.calls import VALUES_PREFIX, Outcome
from tests.core.state.run_data.pure_node import CHECKPOINT, OUT, SCRATCH, Disk, file_entry, upload_of, user_name
from tests.core.state.run_data.run_model import DELETED, KINDS, Run, Version, below
from tests.support import run_blocks
from tests.support.manifests import paths_in
from tests.support.state_commands import make_alloc

NAMES = ("corpus", "model")
ITEMS = 100
ENDINGS = (
    "restart",
    "retry",
    "drain",
    "drain",
    "complete",
    "complete",
    "complete",
    "complete",
    "failed",
    "stopped",
    "stopped",
)
UPLOADED = {"out/uploaded": b"uploaded"}


class RunSteps:
    """A part of `Sequence`, which has the attributes, `choose` and `write`."""

    def send(self, job_id, run):
        outputs = ["out"] * run.declares_outputs
        block = {
            "shell": run_blocks.shell(),
            "function": run_blocks.function(1),
            "map": run_blocks.function(ITEMS),
            "array": run_blocks.array(ITEMS, Outputs=outputs),
            "gang": {**run_blocks.script(), "Gang": True},
        }.get(run.kind, run_blocks.script())
        block["Run"]["Scratch"] = SCRATCH * run.has_scratch
        files = {"Checkpoint": CHECKPOINT.decode(), "Outputs": [OUT.decode()] * run.declares_outputs}
        self.log.submit(
            job_id,
            inputs=[run.reference],
            publish=[run.publishes] if run.publishes else [],
            after=[run.after] if run.after else [],
            files={} if run.has_items else files,
            group={"Count": 2} if run.kind == "gang" else {},
            Orch=block,
        )

    async def submit(self):
        rng, job_id = self.rng, f"job{self.count}"
        may_be_awaited = self.choose(lambda run: run.status not in ("failed", "stopped") and not run.is_collected)
        after = may_be_awaited if rng.random() < 0.6 else ""
        reference = rng.choice(NAMES) + rng.choice(("", "", "", "@best"))
        run = Run(rng.choice(KINDS), reference, "", after, *(rng.random() < 0.5 for _ in range(4)))
        if run.is_single:
            run.publishes = rng.choice((*NAMES, ""))
        if run.is_single and run.names_out and rng.random() < 0.7:
            await self.resume(job_id, run)
        run.pin = self.model.resolve(run)
        if run.pin == DELETED:
            with pytest.raises(BadRequest):
                self.send(job_id, run)
            return
        self.seen["kept pin"] += run.pin != self.model.resolve(dataclasses.replace(run, resumed=""))
        self.send(job_id, run)
        run.key = stored.owner_of(self.log.state, ("default", job_id))
        self.model.runs[job_id] = run

    async def resume(self, job_id, run):
        finished = self.choose(lambda other: other.is_finished and "checkpoint" in other.promised(self.log.time))
        source = self.rng.choice((run.after, finished))
        earlier = self.model.runs.get(source)
        if earlier is None or not (earlier.is_single and earlier.names_out):
            return
        request = DataRecord(name=RESUME_AFTER, content=Content(size=len(source), inline=source.encode()))
        records = (*resume_records(self.best_generation(earlier)), *[request] * bool(run.after))
        await self.write(partial(self.log.commit_records, job_id, *records))
        run.resumes = run.resumed = source
        if earlier.is_finished:
            run.continue_from(earlier)
        self.seen["resume after" if run.resumes else "resume"] += 1

    async def submit_again(self):
        """An unchanged job file changes nothing for a job that has started."""
        if job_id := self.choose(lambda run: run.status == "running"):
            self.send(job_id, run := self.model.runs[job_id])
            self.seen["moved name"] += self.model.resolve(run) != run.pin

    def inherited(self, run):
        return next(iter(stored.generations(self.log.state, run.key, "resume")), ())

    def best_generation(self, run):
        return next(iter(by_preference(stored.generations(self.log.state, run.key), self.inherited(run))), ())

    def may_start(self, run):
        return not run.is_finished and (not run.after or self.model.runs[run.after].status == "complete")

    def live_allocs(self, job_id):
        allocs = self.log.state.allocs_by_job("default", job_id)
        return sorted((alloc for alloc in allocs if not alloc.is_terminal), key=lambda alloc: alloc.name)

    def place(self, job_id, replaced=()):
        job, evaluation = self.log.state.job("default", job_id), self.log.state.evals_by_job("default", job_id)[0]
        fields = {"job_version": job.version, "job_create_index": job.create_index, "eval_id": evaluation.id}
        if job.is_gang:
            fields["gang"] = GangAttempt(number=replaced[0].gang.number + 1 if replaced else 1, size=2)
        allocs = [
            make_alloc(
                f"{self.count:06}-{rank}-{len(replaced)}-placed",
                job_id,
                name=f"{job_id}.api[{rank}]",
                previous_allocation=replaced[rank].id if replaced else "",
                **fields,
            )
            for rank in range(job.task_groups[0].count)
        ]
        self.log.apply(ApplyPlanResults(allocs_updated=tuple(allocs)))
        self.log.finish_evals(job_id)

    def report(self, allocs, status):
        state = "running" if status == "running" else "dead"
        states = {"main": TaskState(state=state, failed=status == "failed", started_at=1)}
        updates = (make_alloc(alloc.id, alloc.job_id, client_status=status, task_states=states) for alloc in allocs)
        self.log.apply(AllocClientUpdate(alloc=tuple(updates)))

    async def attempt(self):
        if not (job_id := self.choose(self.may_start)):
            return
        run = self.model.runs[job_id]
        assert self.log.state.job_hold("default", job_id) is None
        if run.status == "new":
            self.place(job_id)
            run.status = "running"
        ending = self.rng.choice(ENDINGS)
        is_awaited = any(other.after == job_id for other in self.model.runs.values())
        if (ending in ("failed", "stopped") and is_awaited) or (ending == "restart" and run.kind == "gang"):
            ending = "retry"
        self.seen[f"{run.kind} {ending}"] += 1
        allocs = self.live_allocs(job_id)
        self.report(allocs, "running")
        for alloc in allocs:
            line = b"step %d\n" % self.count * self.rng.choice((1, 1, 40))
            self.log.printed[alloc.id] = run.logs[alloc.id] = run.logs.get(alloc.id, b"") + line
        if ending == "stopped":
            self.log.apply(JobDeregister(namespace="default", job_id=job_id))
        if ending in ("retry", "drain"):
            self.place(job_id, allocs)
        if ending in ("drain", "stopped"):
            stopped = (replace(self.log.state.alloc(alloc.id), desired_status="stop") for alloc in allocs)
            self.log.apply(ApplyPlanResults(allocs_updated=tuple(stopped)))
        if run.has_items:
            await self.finish_item(job_id, run)
        else:
            await self.run_program(job_id, run, allocs, ending)
        if ending != "restart":
            self.report(allocs, "complete" if ending in ("complete", "drain") else "failed")
        if ending in ("complete", "failed", "stopped"):
            self.finish(job_id, run, ending)

    def written_by(self, run, rank):
        """Undeclared files have the same names in each attempt."""
        content = b"step %d " % self.count * 20
        names = (f"out/part-{self.count}-{rank}" if run.names_out else f"out/part-{rank}", f"home/table-{rank}")
        written = dict.fromkeys((*names, f"tmp/cache-{rank}", "home/.history", "__pycache__/train.pyc"), content)
        above = ("results/model", "lib/module", "packages/wheel", "tmp/cache")
        written |= {f"parent/{name}-{rank}": content for name in above}
        written |= {f"ckpt/step-{rank}": b"weights " * 100 + content} if run.saves else {}
        return written | ({"train.py": content} if run.has_upload and not rank else {})

    def disk_of(self, run, alloc):
        generation = manifests.merge(self.reader.manifests(self.best_generation(run)) or [Manifest()])
        if not restore_plan.has_checkpoint(generation):
            self.seen["start over"] += bool(run.files)
            self.disks.pop(alloc.id, None)
            generation = manifests.merge(self.reader.manifests(self.inherited(run)) or [Manifest()])
        if alloc.id not in self.disks:
            upload = upload_of({"train.py": b"code", **(UPLOADED if run.has_upload else {})}, self.contents)
            paths = tree.Paths(CHECKPOINT, (OUT,) * run.names_out)
            self.disks[alloc.id] = Disk(self.root / self.log.new_id(), self.contents, paths, upload, generation)
        return self.disks[alloc.id]

    async def run_program(self, job_id, run, allocs, ending):
        has_failed = ending in ("restart", "retry", "failed")
        part = Part(
            slot="main",
            attempt=allocs[0].create_index,
            number=FINAL_NUMBER if len(allocs) > 1 else self.count,
            ranks=len(allocs),
            restarts=self.count,
            origin="failure" if has_failed else "exit",
            is_final=True,
            is_stopped=ending in ("drain", "stopped"),
        )
        disks, written, not_stored = [self.disk_of(run, alloc) for alloc in allocs], {}, set()
        for rank, (alloc, disk) in enumerate(zip(allocs, disks, strict=True)):
            disk.write(files := self.written_by(run, rank))
            written |= files
            manifest = await self.store_files(run, alloc, disk, replace(part, rank=rank))
            not_stored.update(user_name(path) for path in paths_in(manifest, *LEFT_ON_NODE))
        run.end_attempt(written, has_failed=has_failed)
        run.not_stored = not_stored
        if has_failed and not self.limit:
            run.failures[id_of(part)] = below(run.files, "out/")
        if run.kind == "function" and ending in ("complete", "failed"):
            await self.return_value(job_id, run, Manifest(), is_error=has_failed)
        if ending == "complete" and run.publishes:
            name = candidate_name(run.publishes, alloc.id, 1)
            await self.write(partial(self.log.commit_manifest, job_id, name, subtree(manifest, OUT), self.contents))

    async def store_files(self, run, alloc, disk, part):
        """With `-output`, the other files make way at a limit. All else waits for room."""
        undeclared = disk.undeclared(SCRATCH * run.has_scratch)
        while True:
            manifest = disk.generation(undeclared, declares_outputs=run.declares_outputs)
            arguments = alloc.job_id, part.name, manifest, self.contents
            commit = partial(self.log.commit_manifest, *arguments, part=part, alloc_id=alloc.id)
            if not (run.declares_outputs and undeclared.kept):
                await self.write(commit)
                return manifest
            if await self.fits(commit):
                return manifest
            undeclared = undeclared.halved()
            self.seen["other files left"] += 1

    async def finish_item(self, job_id, run):
        content = b"item of step %d " % self.count * 20
        files = {f"{len(run.results)}/{name}": content for name in ("out/part", "notes")}
        entries = tuple(file_entry(name.encode(), content, self.contents) for name in files)
        await self.return_value(job_id, run, Manifest.plain(entries), is_error=self.rng.random() < 0.2)
        run.files |= files

    async def return_value(self, job_id, run, files, *, is_error):
        """Servers do not read an outcome's head, so it only names the call's blob."""
        name = f"{VALUES_PREFIX}{self.count}"
        outcome = Outcome(call=len(run.results), head=name.encode(), is_error=is_error)
        await self.write(partial(self.log.commit_manifest, job_id, name, files, self.contents))
        await self.write(partial(self.log.report, job_id, outcome))
        run.results[outcome.call] = outcome.head

    def finish(self, job_id, run, status):
        run.status, run.until = status, self.log.time + self.log.pieces.policy.output_retention
        if status == "complete" and run.publishes:
            files = below(run.files, "out/") | (UPLOADED if run.has_upload else {})
            version = Version(
                {name.removeprefix("out/"): files[name] for name in files}, {run.pin, *run.earlier_inputs}
            )
            run.published = self.model.add(run.publishes, version)
        for other in self.model.runs.values():
            other.pin = other.pin or self.model.resolve(other)
            if other.resumes == job_id:
                other.continue_from(run)
