"""A state store that a test drives with the commands of jobs and named data."""

from msgspec.structs import replace

from orch.core.operations.pinning import pin_submission
from orch.core.state.run_data import named_data, stored
from orch.core.state.store import StateStore
from orch.core.state.workloads.outcome import job_outcome
from orch.model.allocs.alloc import TaskState
from orch.model.command import (
    AllocClientUpdate,
    ApplyPlanResults,
    ClusterMetadata,
    EvalUpdate,
    HistoryUpdate,
    JobBatchDeregister,
    JobDeregister,
    JobRef,
    JobRegister,
)
from orch.model.jobs.job_history import JobHistory
from orch.model.levels import FORMAT_VERSION
from orch.model.run_data.data_refs import sources_of
from orch.model.run_data.named_data import (
    DataTagUpdate,
    DataVersionCreate,
    DataVersionsDelete,
    candidate_name,
)
from orch.model.run_data.stored import INPUT_NAME, Content, DataCommit, DataRecord
from tests.support.state_commands import make_alloc, make_eval, make_job


def job_of(name, *, inputs=(), publish=(), after=(), files=(), group=(), **fields):
    """`files` are further options of the task, and `group` has further fields of its group."""
    options = {"Inputs": [f"{ref}:local/{at}" for at, ref in enumerate(inputs)], **dict(files)}
    options["Publish"] = [f"{one}:local/out/{one}" for one in publish]
    groups = [{"Name": "api", "Count": 1, "Tasks": [{"Name": "main", "Driver": "exec", "Orch": options}]}]
    groups[0].update(group)
    if after:
        fields["Orch"] = {"After": list(after), **fields.get("Orch", {})}
    return make_job(name, kind="batch", TaskGroups=groups, **fields)


class Log:
    def __init__(self, level=FORMAT_VERSION):
        self.store, self.namespace = StateStore(), "default"
        self.apply(ClusterMetadata(cluster_id="c", level=level))

    @property
    def state(self):
        return self.store.snapshot()

    def apply(self, command):
        try:
            self.store.apply(self.store.index + 1, command)
        finally:
            self.store.validate()

    def enter(self, namespace):
        """Take the later steps in this namespace."""
        self.namespace = namespace

    def _job(self, name, **settings):
        return job_of(name, **{"Namespace": self.namespace, **settings})

    def _eval(self, eval_id, name, **fields):
        return replace(make_eval(eval_id, name, **fields), namespace=self.namespace, type="batch")

    def commit(self, job_id, name):
        space = stored.space_of(self.state, self.namespace)
        files = {"kind": "input", "content": Content(size=1, inline=b"m"), "file_bytes": 7}
        record = DataRecord(name=name, namespace=self.namespace, job_id=job_id, space=space, **files)
        self.apply(DataCommit(records=(record,), checked_index=self.store.index))

    def put(self, name):
        self.commit("upload 1", INPUT_NAME)
        self.apply(DataVersionCreate(namespace=self.namespace, name=name, upload="upload 1"))

    def delete(self, name, *numbers):
        self.apply(DataVersionsDelete(namespace=self.namespace, name=name, numbers=numbers))

    def register(self, name, **settings):
        self.apply(JobRegister(job=self._job(name, **settings), eval=self._eval(f"{name}-{self.store.index}", name)))

    def start(self, name):
        job = self.state.job(self.namespace, name)
        prefix = "" if self.namespace == "default" else f"{self.namespace}-"
        fields = {"namespace": self.namespace, "job_version": job.version, "job_create_index": job.create_index}
        alloc = make_alloc(f"{prefix}{name}-{job.version}", name, **fields)
        self.apply(ApplyPlanResults(allocs_updated=(alloc,)))
        self.finish_evals(name)
        return alloc.id

    def finish_evals(self, name):
        done = (self._eval(one.id, name, status="complete") for one in self.state.evals_by_job(self.namespace, name))
        self.apply(EvalUpdate(evals=tuple(done)))

    def run(self, name, *published):
        alloc_id = self.start(name)
        for one in published:
            self.commit(name, candidate_name(one, alloc_id, 1))
        states = {"main": TaskState(state="dead")}
        self.apply(AllocClientUpdate(alloc=(make_alloc(alloc_id, name, client_status="complete", task_states=states),)))

    def purge(self, name):
        self.apply(JobDeregister(namespace=self.namespace, job_id=name, purge=True))

    def collect(self, job_id, *dependencies, **fields):
        """Garbage-collect a job that has a history. Returns the key of that history."""
        index = self.state.job(self.namespace, job_id).create_index
        row = JobHistory(namespace=self.namespace, job_id=job_id, job_index=index, after=dependencies, **fields)
        self.apply(HistoryUpdate(added=(row,)))
        self.apply(JobBatchDeregister(jobs=(JobRef(namespace=self.namespace, id=job_id, purge=True),)))
        return row.key

    def submit(self, name, **settings):
        """As the API does, unlike `register`. Returns the warnings."""
        pinned = pin_submission(self.state, self._job(name, **settings))
        known = self.state.job(self.namespace, name)
        if known is None or not known.asks_same(pinned.job):
            evaluation = self._eval(f"{name}-{self.store.index}", name)
            self.apply(JobRegister(job=pinned.job, eval=evaluation, references=pinned.references))
        return pinned.warnings

    def tag(self, name, tag, number):
        self.apply(DataTagUpdate(namespace=self.namespace, name=name, tag=tag, number=number))

    def inputs(self, name):
        return list(map(str, sources_of(self.state.job(self.namespace, name))))

    def outcome(self, name):
        return job_outcome(self.state, self.state.job(self.namespace, name))

    def numbers(self, name):
        return named_data.names(self.state)[self.namespace, name].numbers
