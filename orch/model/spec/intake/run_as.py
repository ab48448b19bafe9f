"""The `run_as` blocks of a namespace's policy: the token that submits a job decides its tasks' uid and groups."""

from __future__ import annotations

from typing import Final

from orch.model.errors import Forbidden
from orch.model.jobs.job import Job, Task
from orch.model.jobs.mapped_user import PREFIX, MappedUser
from orch.model.lang.quoting import quoted
from orch.model.tenants.security import ACLToken, NamespacePolicy
from orch.model.util.glob import fits

IDENTITY_KEYS: Final = ("cap_add", "group_add", "privileged", "security_opt", "userns", "userns_mode")
"""The keys of a driver's `config` with which a task could take other IDs."""


def user_of(token: ACLToken | None, policy: NamespacePolicy) -> str:
    """The `user` that the first fitting block gives; empty if none fits. A caller without a token has no name."""
    for rule in policy.run_as:
        if fits(rule.token, token.name if token else ""):
            return str(MappedUser(rule.uid, rule.gid, rule.groups))
    return ""


def as_submitter(job: Job, policy: NamespacePolicy, token: ACLToken | None, *, is_manager: bool) -> Job:
    """The job with its submitter's user in every task. Raises: Forbidden.

    A mapped user in the document is never kept: it comes from a stored version, or from a forger.
    """
    tasks = (task for group in job.task_groups for task in group.tasks)
    has_mapped_user = any(task.may_contain(PREFIX) and task.user.startswith(PREFIX) for task in tasks)
    if not (policy.run_as or has_mapped_user):
        return job
    user = user_of(token, policy)
    space = f"namespace {quoted(job.namespace)}"
    if not user and policy.run_as and not is_manager:
        caller = f"the token {quoted(token.name)}" if token else "a caller without an ACL token"
        raise Forbidden(f"{space} has no user for {caller}: ask an operator to add a run_as block to its policy")
    if not user and has_mapped_user:
        raise Forbidden(f'only a run_as block of {space} gives a user that starts with "{PREFIX}": remove `user`')
    if not user:
        return job

    def mapped(task: Task) -> Task:
        chosen = [key for key in IDENTITY_KEYS if task.config.get(key)]
        if task.user and not task.user.startswith(PREFIX):
            chosen.insert(0, "user")
        if chosen:
            raise Forbidden(f"{space} runs your tasks as {user}: remove `{chosen[0]}` from task {quoted(task.name)}")
        return task.changed(user=user)

    groups = tuple(group.changed(tasks=tuple(map(mapped, group.tasks))) for group in job.task_groups)
    return job.changed(task_groups=groups)
