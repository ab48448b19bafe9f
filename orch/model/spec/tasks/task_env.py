"""A task's environment: its variables, and everything that `${...}` can refer to on its node."""

from __future__ import annotations

import ntpath
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PureWindowsPath
from typing import Any, Final, NamedTuple, final

from orch.formats import run_meta
from orch.model.allocs.alloc import Allocation, NetworkStatus
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.nodes.cpuset import format_cores
from orch.model.nodes.node import Node
from orch.model.spec import names
from orch.model.spec.intake.endpoints import endpoint_variables
from orch.model.spec.intake.gangs import gang_variables
from orch.model.spec.tasks import env_ports
from orch.model.spec.tasks.interpolate import replace

_CLEANED: Final = ("NOMAD_ADDR_", "NOMAD_IP_", "NOMAD_PORT_", "NOMAD_HOST_PORT_", "NOMAD_META_")
_NOTHING: Final[Mapping[str, str]] = {}


class TaskDirs(NamedTuple):
    """Paths of an allocation's directories: on the host, or as the task sees them. Empty: there is none."""

    alloc: str = ""
    local: str = ""
    secrets: str = ""
    task: str = ""
    """The task directory, which contains `local` and `secrets`; needed on the host only."""


class Tokens(NamedTuple):
    """The credentials in a task's environment."""

    vault: str = ""
    vault_namespace: str = ""
    vault_address: str = ""
    default: str = ""
    """The token of the default identity, `NOMAD_TOKEN`."""
    named: Mapping[str, str] = _NOTHING


@final
class Workload(NamedTuple):
    """The inputs of an environment. If `task` is None, the environment is the group's, for its services and networks.

    `hooks` are the variables from the node's task setup steps, in order. `devices` come from the task's devices, and
    `template` from templates with `env = true`. `host` is the node's own environment, if the driver passes it on.
    """

    node: Node
    alloc: Allocation
    job: Job
    group: TaskGroup
    task: Task | None
    region: str
    inside: TaskDirs = TaskDirs()
    outside: TaskDirs = TaskDirs()
    host: Mapping[str, str] = _NOTHING
    driver_ports: Mapping[str, int] = _NOTHING  # type: ignore[assignment]  # an empty map has no value type
    network: NetworkStatus | None = None
    tokens: Tokens = Tokens()
    secrets: Mapping[str, str] = _NOTHING
    hooks: Sequence[Mapping[str, str]] = ()
    devices: Mapping[str, str] = _NOTHING
    template: Mapping[str, str] = _NOTHING


@final
class TaskEnvironment(NamedTuple):
    """A task's variables and its node's attributes, for interpolation."""

    variables: Mapping[str, str]
    host_variables: Mapping[str, str]
    """The variables with directories as the host sees them."""
    node: Mapping[str, str]
    """`node.datacenter`, `attr.cpu.arch`, `meta.rack` ..."""
    secrets: Mapping[str, str]
    directories: TaskDirs
    """The task's directories as the host sees them."""

    def replace(self, text: str) -> str:
        """Interpolate the text; unknown references are left unchanged."""
        return replace(text, self.node, self.variables, self.secrets)

    def host_path(self, path: str, *, inside: bool) -> tuple[str, bool]:
        """Where a path of the job file is on the host, and whether that is outside the allocation's directories.

        A relative path starts at the task directory. `inside` takes an absolute one that leads out as one within it.
        """
        path = replace(path, self.node, self.host_variables, self.secrets)
        root = self.directories.task
        if ntpath.splitdrive(root)[0]:
            return self._windows_path(path, inside=inside)
        if not path.startswith("/") or (inside and self._leads_out(path)):
            path = posixpath.join(root, _clean(path).lstrip("/"))
        path = _clean(path)
        return path, self._leads_out(path)

    def _windows_path(self, path: str, *, inside: bool) -> tuple[str, bool]:
        """`host_path` on a host whose paths have drives and either separator, and ignore case."""

        def leads_out(path: str) -> bool:
            found = PureWindowsPath(ntpath.normpath(path))
            return not any(found.is_relative_to(root) for root in (self.directories.task, self.directories.alloc))

        if not PureWindowsPath(path).anchor or (inside and leads_out(path)):
            path = ntpath.join(self.directories.task, ntpath.splitdrive(ntpath.normpath(path))[1].lstrip("\\"))
        return ntpath.normpath(path), leads_out(path)

    def _leads_out(self, path: str) -> bool:
        path = _clean(path)
        return not any(
            path == root or path.startswith(f"{root}/") for root in (self.directories.task, self.directories.alloc)
        )

    def tree(self) -> tuple[dict[str, Any], list[str]]:
        """Nested variables for expressions (`env.HOME`, `node.attr.cpu.arch`), and an error for each malformed name."""
        return _tree({**self.variables, **self.node}, self.variables)


def build(workload: Workload) -> TaskEnvironment:
    """Build a task's environment."""
    node = node_names(workload.node, workload.region)
    variables = _variables(workload, workload.inside, node)
    host_variables = variables
    if workload.inside != workload.outside:
        host_variables = _variables(workload, workload.outside, node)
    return TaskEnvironment(variables, host_variables, node, workload.secrets, workload.outside)


def node_names(node: Node, region: str) -> dict[str, str]:
    """The node's values for interpolation, by name."""
    return {
        "node.unique.id": node.id,
        "node.unique.name": node.name,
        "node.datacenter": node.datacenter,
        "node.region": region,
        "node.class": node.node_class,
        "node.pool": node.node_pool,
        **{f"attr.{key}": value for key, value in node.attributes.items()},
        **{f"meta.{key}": value for key, value in node.meta.items()},
    }


def _variables(load: Workload, directories: TaskDirs, node: Mapping[str, str]) -> dict[str, str]:
    """Merge the variable sources. Later sources win, and may refer to variables from earlier sources."""
    variables = {name: value for name, value in _given(load, directories) if value}
    variables.update(_limits(load))
    variables.update(gang_variables(load.job, load.alloc, load.alloc.index, load.task))
    variables.update(endpoint_variables(load.job, load.alloc))
    variables.update(env_ports.of(load.alloc, load.group, load.task, load.driver_ports, load.network))
    variables.update(_tokens(load.tokens, directories))

    def fill(text: str) -> str:
        return replace(text, node, variables, load.secrets)

    for key, value in _meta(load).items():
        for name in (key.upper(), key):
            variables[fill(f"NOMAD_META_{name}")] = fill(value)
    for key, value in load.host.items():
        variables.setdefault(key, fill(value))
    for more in (load.task.env if load.task else _NOTHING, *load.hooks, load.devices):
        for key, value in more.items():
            variables[key] = fill(value)
    variables.update(load.template)
    return {_cleaned(key): value for key, value in variables.items()}


def _cleaned(key: str) -> str:
    return names.for_environment(key) if key.startswith(_CLEANED) else key


def _given(load: Workload, directories: TaskDirs) -> Iterator[tuple[str, str]]:
    """The task's directories, names and location."""
    alloc, job = load.alloc, load.job
    yield "NOMAD_ALLOC_DIR", directories.alloc
    yield "NOMAD_TASK_DIR", directories.local
    yield "NOMAD_SECRETS_DIR", directories.secrets
    yield "NOMAD_ALLOC_ID", alloc.id
    yield "NOMAD_SHORT_ALLOC_ID", alloc.id[:8]
    yield "NOMAD_ALLOC_NAME", alloc.name
    yield "NOMAD_ALLOC_INDEX", str(alloc.index)
    yield "NOMAD_TASK_NAME", load.task.name if load.task else ""
    yield "NOMAD_GROUP_NAME", load.group.name
    yield "NOMAD_JOB_ID", job.id
    yield "NOMAD_JOB_NAME", job.name
    yield "NOMAD_JOB_PARENT_ID", job.parent_id
    yield "NOMAD_DC", load.node.datacenter
    yield "NOMAD_REGION", load.region
    yield "NOMAD_NAMESPACE", alloc.namespace
    yield "NOMAD_PARENT_CGROUP", load.node.cgroup_parent


def _limits(load: Workload) -> dict[str, str]:
    """The allocated CPU and memory, or the requested amounts if there is no allocation yet."""
    if load.task is None:
        return {}
    given = load.alloc.allocated_resources
    if given is None:
        asked = load.task.resources
        return {"NOMAD_CPU_LIMIT": str(asked.cpu), "NOMAD_MEMORY_LIMIT": str(asked.memory_mb)} if asked else {}
    mine = given.tasks.get(load.task.name)
    if mine is None:
        return {}
    limits = {
        "NOMAD_CPU_LIMIT": str(mine.cpu.cpu_shares),
        "NOMAD_CPU_CORES": format_cores(mine.cpu.reserved_cores),
        "NOMAD_MEMORY_LIMIT": str(mine.memory.memory_mb),
    }
    if mine.memory.memory_max_mb:
        limits["NOMAD_MEMORY_MAX_LIMIT"] = str(mine.memory.memory_max_mb)
    return limits


def _tokens(tokens: Tokens, directories: TaskDirs) -> Iterator[tuple[str, str]]:
    if tokens.vault:
        yield "VAULT_TOKEN", tokens.vault
        if tokens.vault_namespace:
            yield "VAULT_NAMESPACE", tokens.vault_namespace
        if tokens.vault_address:
            yield "VAULT_ADDR", tokens.vault_address
    if tokens.default:
        yield "NOMAD_TOKEN", tokens.default
    for name, token in tokens.named.items():
        yield f"NOMAD_TOKEN_{name}", token
    if tokens.default or tokens.named:
        yield "NOMAD_UNIX_ADDR", f"unix://{posixpath.join(directories.secrets, 'api.sock')}"


def _meta(load: Workload) -> dict[str, str]:
    """The metadata of the job, the group and the task; optional keys that a dispatch omitted are empty."""
    job = load.job
    optional = job.parameterized_job.meta_optional if job.dispatched and job.parameterized_job else ()
    task = load.task.meta if load.task else _NOTHING
    return {**dict.fromkeys(optional, ""), **job.meta, **load.group.meta, **task, **run_meta.task_meta(job)}


def _clean(path: str) -> str:
    """Normalize a path, also collapsing two leading slashes."""
    path = posixpath.normpath(path)
    return path[1:] if path.startswith("//") else path


def _tree(flat: Mapping[str, str], variables: Mapping[str, str]) -> tuple[dict[str, Any], list[str]]:
    tree: dict[str, Any] = {}
    errors = [f"{key} is not a dotted name" for key, value in sorted(flat.items()) if not _put(tree, key, value)]
    tree["env"] = dict(variables)
    for name in ("attr", "meta"):
        if name in tree:
            tree["node"][name] = tree[name]
    return tree, errors


def _put(tree: dict[str, Any], key: str, value: str) -> bool:
    """Set the value at a dotted key. If a value and a nested map need the same key, the map wins."""
    *path, last = key.split(".")
    if not all(path) or not last:
        return False
    for name in path:
        if not isinstance(tree.get(name), dict):
            tree[name] = {}
        tree = tree[name]
    if not isinstance(tree.get(last), dict):
        tree[last] = value
    return True
