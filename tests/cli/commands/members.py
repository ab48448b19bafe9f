"""A user of one namespace, whose commands run in this process."""

import os
import re
import shlex

import orch
from orch.cli.teams.plan import NODE_RULE, RULES
from orch.core.acl.members import policy_name, token_name
from tests.support.secured import job_of, shell_task
from tests.support.wait import wait_until

SMALL = "-cpus 0.01 -memory 64MiB"


class Member:
    """Calling a member runs a command line with the member's token, and checks the exit code."""

    def __init__(self, root, namespace, name, run, patch, rules=None):
        self._made_with = root, run, patch
        self.root, self.namespace = root, namespace
        policy = f"{namespace}-{name}" if rules else policy_name(namespace)
        root.put(f"/v1/acl/policy/{policy}", {"Name": policy, "Rules": rules or RULES % namespace + NODE_RULE})
        wanted = {"Name": token_name(namespace, name), "Type": "client", "Policies": [policy]}
        token = root.put("/v1/acl/token", wanted).data["SecretID"]
        self.client = orch.Client(root.address, token=token, namespace=namespace)
        self.cluster = orch.Cluster(self.client)

    def __call__(self, line, code=0, program="orch"):
        _, run, patch = self._made_with
        patch.setenv("ORCH_ADDR", self.client.address)
        patch.setenv("ORCH_TOKEN", self.client.token)
        patch.setenv("ORCH_NAMESPACE", self.namespace)
        ran = run(*shlex.split(line), program=program)
        assert ran.code == code, ran
        return ran

    def colleague(self, name, rules=None):
        root, run, patch = self._made_with
        return Member(root, self.namespace, name, run, patch, rules)

    def lister(self):
        """A colleague who may only list jobs."""
        return self.colleague("lister", f'namespace "{self.namespace}" {{ capabilities = ["list-jobs"] }}')

    def stranger(self):
        """A member of a new namespace."""
        root, run, patch = self._made_with
        return Member(root, new_namespace(root), "stranger", run, patch)

    def start(self, script, **settings):
        return orch.run_command("sh", "-c", script, cluster=self.cluster, **{"cpu": 20, "memory": 64, **settings})

    def finish(self, script, **settings):
        job = self.start(script, **settings)
        self.await_end(job)
        return job

    def queue(self, name, **settings):
        """A run that no node takes."""
        return self.start("true", name=name, node_pool="empty", **settings)

    def submit(self, job_id, *tasks, **fields):
        """A job of a job file."""
        return self.cluster.submit(job_of(job_id, *(tasks or [shell_task("true")]), Namespace=self.namespace, **fields))

    def stop(self, job):
        job.stop()
        self.await_end(job)

    def await_end(self, *jobs):
        wait_until(lambda: all(job.status() == "dead" for job in jobs))

    def stopped(self):
        return {job["ID"] for job in self.client.get("/v1/jobs").data if job["Stop"]}


def new_namespace(root):
    name = f"team-{os.urandom(4).hex()}"
    root.put("/v1/namespace", {"Name": name})
    return name


def rows(text):
    """The rows of a table, by the titles of its columns."""
    head, *body = (re.split(r" {2,}", line.strip()) for line in text.split("\n\n")[0].splitlines())
    return [dict(zip(head, cells, strict=True)) for cells in body]


def fields(text):
    """The `name = value` lines of the first section."""
    return dict(re.findall(r"(?m)^(\w[\w ]*?) += (.*)$", text.partition("\n\n")[0]))
