"""For each field of a task and of its group: does a change restart the task? A new field fails until it is listed."""

import pytest

from orch.model.document import item_type
from orch.model.jobs.fields import JobBlock
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.reconcile.updates import tasks_updated

NETWORK = "mode hostname mbits dns cni reserved_ports dynamic_ports"
NETWORK_IN_PLACE = "device cidr ip reserved_ports.ignore_collision dynamic_ports.ignore_collision dynamic_ports.value"
SHARED = "meta consul.cluster consul.partition restart_policy.render_templates"
SHARED_IN_PLACE = (
    "constraints affinities services shutdown_delay consul.namespace "
    "restart_policy.attempts restart_policy.interval restart_policy.delay restart_policy.mode"
)


def below(block, names):
    return " ".join(f"{block}.{name}" for name in names.split())


RESTARTS = {
    Task: f"""
        {SHARED} name driver user config env vault templates lifecycle artifacts volume_mounts csi_plugin_config
        identity identities secrets log_config.disabled
        {below("resources", "cpu cores memory_mb memory_max_mb secrets_mb devices numa")}
        {below("resources.networks", NETWORK)}
        {below("orch", "gpus gpu_memory gpu_model host_share ray_driver outputs checkpoint inputs publish")}
    """,
    TaskGroup: f"{SHARED} name ephemeral_disk volumes {below('networks', NETWORK)}",
}
IN_PLACE = {
    Task: f"""
        {SHARED_IN_PLACE} kill_timeout kill_signal leader kind dispatch_payload scaling_policies actions schedule
        log_config.max_files log_config.max_file_size_mb resources.disk_mb resources.iops orch.fresh orch.idle_gpu
        {below("resources.networks", NETWORK_IN_PLACE)}
    """,
    TaskGroup: f"""
        {SHARED_IN_PLACE} count update migrate scaling disconnect reschedule_policy spreads max_run_duration
        stop_after_client_disconnect max_client_disconnect prevent_reschedule_on_lost orch.list_passing_only
        {below("networks", NETWORK_IN_PLACE)}
    """,
}
"""A name stands for all fields below it, and the longest name decides."""
ELSEWHERE = ("tasks", "connect")
"""A group's tasks have their own rows, and `test_updates.py` has the rules of a mesh."""


def pairs(kind):
    """For each field at any depth: its path, and two blocks that differ only there."""
    empty = kind.trusted({})
    for name in kind.ABOUT.keys() - ELSEWHERE:
        inner, zero = item_type(kind, name), getattr(empty, name)
        if isinstance(inner, type) and issubclass(inner, JobBlock):
            values = [
                (f"{name}.{path}", *(held_like(zero, block) for block in blocks)) for path, *blocks in pairs(inner)
            ]
        else:
            values = [(name, held_like(zero, "old"), held_like(zero, "new"))]
        for path, old, new in values:
            yield path, empty.changed(**{name: old}), empty.changed(**{name: new})


def held_like(zero, value):
    """The value in a list or a map, if the field is one."""
    if isinstance(zero, tuple):
        return (value,)
    return {"key": value} if hasattr(zero, "keys") else value


def job_with(block):
    group = TaskGroup(tasks=(block,)) if isinstance(block, Task) else block.changed(tasks=(Task(),))
    return Job(id="web").changed(task_groups=(group,))


def restarts(path, kind):
    listed = dict.fromkeys(RESTARTS[kind].split(), True) | dict.fromkeys(IN_PLACE[kind].split(), False)
    covering = [name for name in listed if f"{path}.".startswith(f"{name}.")]
    assert covering, f"say in this file whether a change of {kind.__name__}.{path} restarts the task"
    return listed[max(covering, key=len)]


@pytest.mark.parametrize("kind", [Task, TaskGroup])
def test_a_change_restarts_the_task_exactly_if_its_field_is_listed_so(kind):
    found, expected = {}, {}
    for path, old, new in pairs(kind):
        old_job, new_job = job_with(old), job_with(new)
        found[path] = tasks_updated(new_job, old_job, old_job.task_groups[0].name)
        expected[path] = restarts(path, kind)
    assert len(found) > 100
    assert found == expected
