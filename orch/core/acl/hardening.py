"""The hardening checklist of docs/security.md, evaluated on facts that a server has gathered."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from orch.core.acl.principals import is_on, principal_of_secret
from orch.core.state.snapshot import Snapshot
from orch.model.nodes.isolation import is_isolated
from orch.model.options.server import AUDIT_ENABLED, ENABLE_DEBUG, KEYRING_FILE, TLS_HTTP
from orch.model.record import Record
from orch.model.tenants.security import Namespace

RISKY_ATTRIBUTES: Final = {
    "privileged-containers": (
        "Privileged containers", "privileged.enabled", "Remove the node option docker.privileged.enabled."
    ),
    "container-host-mounts": (
        "Host mounts in containers", "volumes.enabled",
        "Remove the node option docker.volumes.enabled and offer host volumes, which ACL policies control.",
    ),
}  # fmt: skip
MAX_NAMED: Final = 5


class HardeningCheck(Record):
    """One item of the checklist. `detail` and `fix` are empty when it passed."""

    id: str
    title: str
    passed: bool
    detail: str = ""
    fix: str = ""


class HostFacts(Record):
    """What the server process found out about its host. `ray_auth` is None for a server that runs without Ray."""

    ray_auth: bool | None = None
    ray_tls: bool = False
    exposed_paths: tuple[str, ...] = ()
    """The data directory and the private paths of options, if other users of the host can access them."""
    audit_error: str = ""
    has_owner: bool = False


def checklist(state: Snapshot, settings: Mapping[str, object], host: HostFacts) -> tuple[HardeningCheck, ...]:
    """Every check, in the order of the documentation."""
    return (
        *_access(state, settings, host),
        *_network(state, settings, host),
        *_storage(state, settings, host),
        *_nodes(state),
    )


def _check(name: str, title: str, problem: str, fix: str) -> HardeningCheck:
    check = HardeningCheck(id=name, title=title, passed=True)
    return msgspec.structs.replace(check, passed=False, detail=problem, fix=fix) if problem else check


def _access(state: Snapshot, settings: Mapping[str, object], host: HostFacts) -> Iterator[HardeningCheck]:
    problem = "" if is_on(settings) else "Anyone who reaches the API can run programs on every node."
    if not problem and not host.has_owner and not state.acl_bootstrap_index():
        problem = "ACLs are not bootstrapped: the first caller of the bootstrap endpoint gets a management token."
    yield _check("acl", "ACLs", problem, "Run `orch up -acl` on a Ray that requires a token.")
    is_open = principal_of_secret(state, "", 0).acl.grants_anything()
    problem = "Requests without a token have the privileges of the policy `anonymous`." if is_open else ""
    yield _check("anonymous", "Anonymous access", problem, "`orch acl policy delete anonymous`")
    methods = (one for one in state.acl_auth_methods() if one.type == "JWT")
    unbound = sorted(one.name for one in methods if not (one.config or {}).get("BoundAudiences"))
    problem = f"These auth methods accept tokens meant for other services: {_some(unbound)}." if unbound else ""
    yield _check("jwt-audience", "JWT audience", problem, "Set BoundAudiences in their config.")
    problem = "Stack traces and host data are served without a token." if ENABLE_DEBUG.of(settings) else ""
    yield _check("debug", "Debug endpoints", problem, "Remove the server option enable_debug.")


def _network(state: Snapshot, settings: Mapping[str, object], host: HostFacts) -> Iterator[HardeningCheck]:
    address = settings.get("http_host")
    is_safe = address in ("127.0.0.1", "::1", "localhost") or TLS_HTTP.of(settings)
    problem = "" if is_safe else f"The API listens on {address} without TLS, so tokens cross the network in clear text."
    yield _check("api-tls", "API TLS", problem, "Set the tls.* server options.")
    problem = "Anyone who reaches Ray's ports can run programs on every host." if host.ray_auth is False else ""
    fix = "Start Ray with RAY_AUTH_MODE=token and the same token on every host."
    yield _check("ray-auth", "Ray authentication", problem, fix)
    is_safe = host.ray_tls or sum(1 for _ in state.nodes()) <= 1
    problem = "" if is_safe else "Jobs, ACL tokens, task logs and Ray's token cross the network unencrypted."
    fix = 'Restart Ray on all hosts, as docs/reference/deployment.md describes under "Ray\'s TLS".'
    yield _check("ray-tls", "Ray TLS", problem, fix)


def _storage(state: Snapshot, settings: Mapping[str, object], host: HostFacts) -> Iterator[HardeningCheck]:
    is_exposed = any(part.get("KeyEncryptionKey") for key in state.root_keys() for part in key.wrapped_keys)
    is_safe = KEYRING_FILE.text(settings) and not is_exposed
    problem = "" if is_safe else "A copy of the data directory or a snapshot reveals variables."
    fix = "Give every server -keyring-file, then run `orch operator root keyring rotate -full` and remove the old keys."
    yield _check("keyring", "Master key", problem, fix)
    problem = f"Other users can access {_some(list(host.exposed_paths))}." if host.exposed_paths else ""
    yield _check("file-modes", "File modes", problem, "Run `chmod go=` on them.")
    problem = "" if AUDIT_ENABLED.of(settings) else "Writes, exec sessions and denials are not recorded."
    fix = "Set the server option audit.enabled=1."
    if host.audit_error:
        problem, fix = f"The audit log cannot be written: {host.audit_error}.", "Repair the file at audit.path."
    yield _check("audit", "Audit log", problem, fix)


def _nodes(state: Snapshot) -> Iterator[HardeningCheck]:
    nodes = sorted(state.nodes(), key=lambda node: node.name)
    names, drivers = [], set[str]()
    for node in nodes:
        found = {
            name for name, info in node.drivers.items() if info.detected and not is_isolated(name, node.attributes)
        }
        names += [node.name] if found else []
        drivers |= found
    spaces = sorted(space.name for space in state.namespaces() if any(_allows(space, one) for one in drivers))
    is_confined = not spaces or len(spaces) == 1 < sum(1 for _ in state.namespaces())
    problem = f"Jobs can run without isolation on {_some(names)}, from these namespaces: {_some(spaces)}."
    fix = f"List {', '.join(sorted(drivers))} in disabled_task_drivers of all tenants' namespaces"
    fix += ", or in the node option driver.denylist."
    yield _check("raw-exec", "Unisolated tasks", "" if is_confined else problem, fix)
    for name, (title, suffix, fix) in RISKY_ATTRIBUTES.items():
        keys = [f"driver.{driver}.{suffix}" for driver in ("docker", "podman")]
        names = [node.name for node in nodes if any(node.attributes.get(key, "false") != "false" for key in keys)]
        yield _check(name, title, f"Container tasks can take over {_some(names)}." if names else "", fix)


def _allows(namespace: Namespace, driver: str) -> bool:
    rules = namespace.capabilities
    if rules is None:
        return True
    return driver not in (rules.disabled_task_drivers or ()) and driver in (rules.enabled_task_drivers or (driver,))


def _some(names: list[str]) -> str:
    more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
    return ", ".join(names[:MAX_NAMED]) + more
