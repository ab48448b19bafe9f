"""Template functions that read the environment, files, variables and services, and record them as dependencies."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from typing import Any, Final, NoReturn, final

from msgspec.structs import replace

from orch.common.interfaces import Lookup, Servers
from orch.model.jobs.service import ServiceRegistration
from orch.model.lang.gotemplate import Function, Functions, PublicError, TemplateError, go
from orch.model.lang.gotemplate.functions import FUNCTIONS
from orch.model.lang.gotemplate.functions.scratch import new_scratch
from orch.model.lang.gotemplate.sprig import SPRIG
from orch.model.lang.gotemplate.values import Slice, Table
from orch.model.lang.quoting import quoted
from orch.model.spec.tasks.task_env import TaskEnvironment
from orch.model.tenants.security import StoredVariable
from orch.node.consul.functions import ConsulFunctions
from orch.node.consul.queries import Querier
from orch.node.fs.confined import EscapesDirectory
from orch.node.templates import values
from orch.node.templates.dependencies import ENV, Dependencies
from orch.node.templates.lookups import Announce, key_of, look_up
from orch.node.templates.task_files import TaskFiles
from orch.node.vault.functions import vault_functions
from orch.node.vault.secrets import VaultSecrets

DENIED: Final = ("plugin", "writeToFile")
FOREIGN: Final = {
    "Consul": (
        "caLeaf", "caRoots", "connect", "datacenters", "exportedServices", "key", "keyExists", "keyOrDefault", "ls",
        "node", "nodes", "partitions", "peerings", "safeLs", "safeTree", "service", "services", "tree",
    ),
    "Vault": ("pkiCert", "secret", "secrets"),
}  # fmt: skip
_SERVICE: Final = re.compile(r"(?:([\w=:.-]+)\.)?([\w-]+)(?:@([\w.-]+))?", re.ASCII)
_VARIABLE: Final = re.compile(r"/?([^@]*)(?:@([\w-]+|\*))?(?:\.([\w-]+))?", re.ASCII)
_PUBLIC_NAME: Final = re.compile(r"(?:node|attr|meta)\.|NOMAD_(?!TOKEN|META)")


@final
@dataclass(kw_only=True)
class Sources:
    """Where the templates of one task get their data."""

    environment: TaskEnvironment
    servers: Servers
    namespace: str
    region: str
    alloc_id: str
    task: str
    stands_in: bool = False
    """Whether Consul's `service` function reads orch's own service catalog."""
    denied_functions: tuple[str, ...] = ()
    vault: VaultSecrets | None = None
    consul: Querier | None = None
    keep_secret: Callable[[Iterable[str]], None] = lambda values: None
    """Gets every secret value that is read, to redact it from task events."""


@final
class TemplateData:
    """The functions for one rendering of one template. Afterwards `missing` names the data that does not exist yet."""

    def __init__(self, sources: Sources, dependencies: Dependencies, announce: Announce = lambda _: None) -> None:
        self.missing: list[str] = []
        self._sources = sources
        self._dependencies = dependencies
        self._announce = announce
        self._namespace = sources.namespace
        self._region = sources.region
        self._has_read_secrets = False

    def functions(self) -> Functions:
        """Every function that a template may call."""
        own = {name: go(signature, partial(function, self)) for name, (signature, function) in _OWN.items()}
        denied = {name: _rejecting("orch does not support this function") for name in DENIED}
        foreign = {
            name: _rejecting(f"this node is not connected to {owner}")
            for owner, names in FOREIGN.items()
            for name in names
        }
        if self._sources.stands_in:
            foreign["service"] = go("...string -> any", self._consul_service)
        if self._sources.vault is not None:
            foreign |= vault_functions(self._vault, into=self)
        if self._sources.consul is not None:
            foreign |= ConsulFunctions(self._query_consul, self.missing.append).all()
        known = {**FUNCTIONS, **SPRIG, **foreign, **denied, **own, "scratch": new_scratch()}
        for pattern in self._sources.denied_functions:
            forbidden = _rejecting("the node option template.function_denylist forbids this function")
            known |= {name: forbidden for name in known if fnmatchcase(name, pattern)}
        return known

    def safe_message(self, error: TemplateError) -> str:
        """An error message that is safe for task events.

        A template can transform a secret before a function rejects it, so searching for known values is not enough.
        Once a secret has been read, every reason that might quote data is withheld.
        """
        return error.redacted if self._has_read_secrets else str(error)

    def read[T](self, key: str, fetch: Callable[[], T], essence: Callable[[T], Any] = lambda value: value) -> T:
        """Read a dependency."""
        return self._dependencies.read(key, fetch, essence)

    def hide(self, secrets: Iterable[str]) -> None:
        """Keep these values, and whatever the template derives from them, out of task events."""
        self._has_read_secrets = True
        self._sources.keep_secret(secrets)

    def _look_up(self, lookup: Lookup, essence: Callable[[Any], Any] = lambda value: value) -> Any:
        sources = self._sources
        self._announce(lookup)
        return self.read(
            key_of(lookup), lambda: look_up(sources.servers, lookup, sources.alloc_id, sources.task), essence
        )

    def _vault(self) -> VaultSecrets:
        """Looked up for each read, because the task has a new session after it was dead."""
        assert self._sources.vault is not None
        return self._sources.vault

    def _query_consul(self, path: str, query: Mapping[str, str] | None) -> Any:
        sources = self._sources
        if path.startswith(("kv/", "agent/connect/ca/leaf")):
            self.hide(())
        key = f"consul {path} {sorted((query or {}).items())}"
        return self.read(key, lambda: sources.consul and sources.consul.ask(path, query))

    def _env(self, name: str) -> str:
        """A variable of the task, or an attribute of its node."""
        sources = self._sources
        value = self.read(
            f"{ENV}{name}", lambda: sources.environment.variables.get(name, sources.environment.node.get(name, ""))
        )
        if value and not _PUBLIC_NAME.match(name):
            self.hide(())
        return value

    def _must_env(self, name: str) -> str:
        if not self._env(name):
            raise TemplateError(f"the environment variable {name} is empty or not set")
        return self._env(name)

    def _file(self, path: str) -> str:
        """A file in the task's directory or in `alloc/`."""
        if not path:
            return ""
        environment = self._sources.environment
        on_host, escapes = environment.host_path(path, inside=True)

        def fetch() -> bytes:
            try:
                if escapes:
                    raise EscapesDirectory
                return TaskFiles(environment.directories.task).read(on_host)
            except EscapesDirectory:
                raise TemplateError(f"{path} is outside the allocation directory") from None
            except OSError as error:
                raise TemplateError(f"{path}: {error.strerror}") from None

        content = self.read(f"file {on_host}", fetch)
        self.hide(())
        return content.decode(errors="surrogateescape")

    def _read(self, query: str) -> tuple[str, str, Mapping[str, str] | None]:
        """Namespace, path and items of a variable."""
        path, namespace = self._place(query)
        found = self._look_up(
            Lookup("variable", namespace, path), lambda items: items if items is None else dict(items)
        )
        if found:
            self.hide(found.values())
        return namespace, path, found

    def _registrations(self, name: str) -> list[ServiceRegistration]:
        """The instances of a service by id; of all services for ""."""
        return _by_id(self._look_up(Lookup("services", self._namespace, name), _without_indexes))

    def _place(self, query: str) -> tuple[str, str]:
        """Path and namespace of `path@namespace`."""
        found = _VARIABLE.fullmatch(query)
        if found is None:
            raise TemplateError(f"the nomadVar path {quoted(query)} is malformed")
        self._check_region(found[3])
        return found[1], found[2] or self._namespace

    def _check_region(self, region: str | None) -> None:
        if region and region != self._region:
            raise TemplateError(f"cannot query region {region}; a task can only query its own region, {self._region}")

    def _variable(self, query: str) -> Table:
        if not query:
            return values.variable(self._namespace, "", None, self._metadata)
        namespace, path, found = self._read(query)
        if found is None:
            self.missing.append(f"nomad.var.block({path}@{namespace}.{self._region})")
        return values.variable(namespace, path, found, self._metadata)

    def _metadata(self, namespace: str, path: str) -> StoredVariable | None:
        found: StoredVariable | None = self._look_up(Lookup("metadata", namespace, path))
        return found

    def _list(self, *prefix: str) -> Slice:
        if len(prefix) > 1:
            raise TemplateError(f"nomadVarList takes at most one prefix, not [{' '.join(prefix)}]")
        start, namespace = self._place("".join(prefix))
        sources = self._sources
        paths = self.read(
            f"variables {namespace} {start}",
            lambda: sources.servers.variables(namespace, start, sources.alloc_id, sources.task),
        )
        found = [values.variable_metadata(namespace, path, self._metadata) for path in paths]
        return Slice("[]*dependency.NomadVarMeta", found)

    def _list_safely(self, *prefix: str) -> Slice:
        """Like `nomadVarList`, but waits until there is a variable."""
        found = self._list(*prefix)
        if not found:
            self.missing.append(f"nomad.var.list({''.join(prefix)}@{self._namespace}.{self._region})")
        return found

    def _service(self, *arguments: Any) -> Slice:
        """`nomadService "name"`, or `nomadService 2 "key" "name"` for a stable subset of the instances."""
        if len(arguments) not in (1, 3):
            raise TemplateError("pass a service, or a count, a key and a service")
        *choice, query = arguments
        expected = (("integer", "count", int), ("string", "key", str)) if choice else ()
        for value, (name, what, type) in zip(arguments, (*expected, ("string", "service", str)), strict=True):
            if not isinstance(value, type):
                raise TemplateError(f"expected {name} for <{what}> argument")
        found = self._instances(query, "nomad.service")
        if choice:
            found = sorted(found, key=lambda one: hash_of(f"{choice[1]}{one.id}"))[: max(0, choice[0])]
        return Slice("[]*dependency.NomadService", map(values.service, found))

    def _instances(self, query: str, asker: str) -> list[ServiceRegistration]:
        """The instances that match `tag.name@region|passing`."""
        service, has_filter, health = query.partition("|")
        parts = _SERVICE.fullmatch(service)
        if parts is None or (has_filter and health not in ("passing", "any")):
            raise TemplateError(f"the {asker} query {quoted(query)} is malformed")
        tag, name, region = parts.groups()
        if asker == "nomad.service":
            self._check_region(region)
        found = [one for one in self._registrations(name) if not tag or tag in one.tags]
        return [one for one in found if one.is_passing] if health == "passing" else found

    def _services(self, *region: str) -> Slice:
        """Name and tags of each service."""
        if any(one and one[0] != "@" for one in region):
            raise TemplateError(f"the nomadServices query {quoted(''.join(region))} is malformed")
        self._check_region("".join(region)[1:])
        return values.service_names(self._registrations(""))

    def _consul_service(self, query: str, *_: str) -> Slice:
        """`service "name"`, or `service "tag.name@dc"`: the instances in any datacenter."""
        return Slice(
            "[]*dependency.HealthService", map(values.consul_service, self._instances(query, "health.service"))
        )


_OWN: Final[Mapping[str, tuple[str, Callable[..., object]]]] = {
    "env": ("string -> string", TemplateData._env),
    "envOrDefault": ("string, string -> string", lambda data, name, otherwise: data._env(name) or otherwise),
    "mustEnv": ("string -> string", TemplateData._must_env),
    "file": ("string -> string", TemplateData._file),
    "nomadVar": ("string -> any", TemplateData._variable),
    "nomadVarExists": ("string -> bool", lambda data, path: bool(path) and data._read(path)[2] is not None),
    "nomadVarList": ("...string -> any", TemplateData._list),
    "nomadVarListSafe": ("...string -> any", TemplateData._list_safely),
    "nomadService": ("...any -> any", TemplateData._service),
    "nomadServices": ("...string -> any", TemplateData._services),
}
"""The functions that read a task's data, with their signatures."""
FUNCTION_NAMES: Final = (*_OWN, "scratch", *FUNCTIONS, *SPRIG, *DENIED, *FOREIGN["Consul"], *FOREIGN["Vault"])


def hash_of(text: str) -> str:
    """A stable pseudo-random sort key."""
    digest: str = FUNCTIONS["sha256Hex"](text)
    return digest


def _by_id(instances: Iterable[ServiceRegistration]) -> list[ServiceRegistration]:
    return sorted(instances, key=lambda one: one.id)


def _without_indexes(instances: Iterable[ServiceRegistration]) -> list[ServiceRegistration]:
    return [replace(one, create_index=0, modify_index=0) for one in _by_id(instances)]


def _rejecting(reason: str) -> Function:
    def reject(*_: Any) -> NoReturn:
        raise PublicError(reason)

    return go("...any -> any", reject)
