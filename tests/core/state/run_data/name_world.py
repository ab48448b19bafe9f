"""A state with three versions of a name, and the steps of the tables of cases."""

from orch.core.state.run_data import explanations, named_data, stored
from orch.model.allocs.alloc import TaskState
from orch.model.command import (
    AllocClientUpdate,
    ApplyPlanResults,
    JobDeregister,
    JobRegister,
    JobStability,
    NamespaceUpsert,
)
from orch.model.run_data.data_refs import DataRef
from orch.model.run_data.named_data import (
    DataShareUpdate,
)
from orch.model.run_data.stored import FINAL_NUMBER, Content, DataCommit, DataRecord, Part
from orch.model.tenants.security import Namespace
from tests.core.state.run_data.name_log import Log, job_of
from tests.support.state_commands import make_alloc, make_eval


class NamedDataLog(Log):
    """Has the versions 1 to 3 of `model`, of which 1 is tagged `best`, and the namespace `team`."""

    def __init__(self):
        super().__init__()
        self.apply(NamespaceUpsert(namespaces=(Namespace(name="team"),)))
        for _ in range(3):
            self.put("model")
        self.tag("model", "best", 1)

    def play(self, *steps):
        for method, *arguments in steps:
            settings = arguments.pop() if isinstance(arguments[-1], dict) else {}
            getattr(self, method)(*arguments, **settings)
        return self

    def stop(self, name):
        self.apply(JobDeregister(namespace=self.namespace, job_id=name))

    def place(self, name, namespace, **fields):
        index = self.state.job(namespace, name).create_index
        alloc = make_alloc(f"{name}-0", name, namespace=namespace, job_create_index=index, **fields)
        self.apply(ApplyPlanResults(allocs_updated=(alloc,)))

    def stabilize(self, name, version):
        self.apply(JobStability(namespace=self.namespace, job_id=name, job_version=version, stable=True))

    def share(self, reader, is_shared=True):
        self.apply(DataShareUpdate(namespace=self.namespace, name="model", reader=reader, is_shared=is_shared))

    def register_idle(self, name, **settings):
        job = job_of(name, **settings)
        job = job.changed(task_groups=(job.task_groups[0].changed(count=0),))
        self.apply(JobRegister(job=job, eval=make_eval("idle", name)))
        self.finish_evals(name)
        assert self.state.job(self.namespace, name).status == "dead"

    def store_record(self, job_id, name, **fields):
        fields = {"kind": "input", "content": Content(size=1, inline=b"m"), **fields}
        space = stored.space_of(self.state, self.namespace)
        record = DataRecord(name=name, namespace=self.namespace, job_id=job_id, space=space, **fields)
        self.apply(DataCommit(records=(record,), checked_index=self.store.index))

    def store_files(self, job_id, slot="s"):
        part = Part(slot=slot, number=FINAL_NUMBER, attempt=self.store.index, is_final=True, origin="exit")
        self.store_record(job_id, part.name, kind="generation", part=part)

    def finish(self, name, *alloc_ids, has_failed=False):
        states = {"main": TaskState(state="dead", failed=has_failed)}
        status = "failed" if has_failed else "complete"
        allocs = (make_alloc(alloc_id, name, client_status=status, task_states=states) for alloc_id in alloc_ids)
        self.apply(AllocClientUpdate(alloc=tuple(allocs)))

    def fail(self, name):
        self.finish(name, self.start(name), has_failed=True)

    def version(self, number):
        return named_data.find_version(self.state, self.namespace, DataRef("model", number))

    def described(self, name):
        return explanations.describe_inputs(self.state, self.state.job(self.namespace, name))
