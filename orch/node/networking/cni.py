"""Networks that CNI plugins set up; a job selects one with `mode = "cni/NAME"`.

A network is a chain of plugins. Each plugin gets its settings and the previous plugin's result. The request is recorded
before the first plugin runs, so a network that a crash left half built can still be torn down.
"""

from __future__ import annotations

import contextlib
import json
import logging
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Final, NotRequired, TypedDict, final

from orch.common.limits.deadlines import PathHangs, responds, within_deadline
from orch.model.allocs.alloc import NetworkStatus
from orch.model.errors import DriverError
from orch.model.options.drivers import CNI_CONFIG_DIR, CNI_PATH
from orch.node.processes.programs import programs_in, run_program
from orch.task.user_text import decode_text

log: Final = logging.getLogger("orch.runtime")
INTERFACE: Final = "eth0"
TIMEOUT: Final = 30.0
"""The timeout of one plugin call, in seconds."""
MODE: Final = "cni/"
UNKNOWN_VERSION: Final = "0.0.0"

PortMap = Mapping[str, tuple[str, int, int]]


class Plugin(TypedDict, total=False):
    """What orch reads of a plugin's settings."""

    type: str
    capabilities: dict[str, bool] | None


class Network(Plugin, total=False):
    """A network's configuration: a chain of `plugins`, or the settings of one plugin."""

    name: str
    cniVersion: str
    plugins: list[Plugin]


class Dns(TypedDict, total=False):
    nameservers: list[str]
    domain: str
    search: list[str]
    options: list[str]


class Result(TypedDict, total=False):
    """A plugin's output; `msg` is that of a failure."""

    ips: list[dict[str, str]] | None
    dns: Dns | None
    msg: str


class Attachment(TypedDict):
    """The record of an allocation's network."""

    network: Network
    namespace: str
    ports: list[dict[str, str | int]]
    arguments: dict[str, str]
    result: NotRequired[Result]


@final
class CniNetworks:
    """The host's CNI networks. `directory` records which allocations are attached to them."""

    def __init__(
        self, directory: Path, *, config_dir: str = CNI_CONFIG_DIR.default, plugin_dirs: str = CNI_PATH.default
    ) -> None:
        self._directory = directory
        self._config_dir = Path(config_dir)
        self._plugin_dirs = tuple(part for part in plugin_dirs.split(":") if part)
        self._names: tuple[str, ...] = ()
        self._versions: dict[str, dict[str, str]] = {}
        """The last results, which stay while their directories hang."""

    def names(self) -> tuple[str, ...]:
        """The networks that jobs can request."""
        try:
            self._names = tuple(sorted(within_deadline(self._config_dir, self._described)))
        except PathHangs as error:
            log.warning("cannot list the CNI networks: %s", error)
        return self._names

    def versions(self) -> dict[str, str]:
        """Installed plugins with their versions."""
        found: dict[str, str] = {}
        for directory in reversed(self._plugin_dirs):
            try:
                self._versions[directory] = {path.name: _version_of(path) for path in programs_in(Path(directory))}
            except PathHangs as error:
                log.warning("cannot list the CNI plugins: %s", error)
            found |= self._versions.get(directory, {})
        return found

    def add(
        self, alloc_id: str, name: str, namespace: str, ports: PortMap, arguments: Mapping[str, str]
    ) -> NetworkStatus:
        """Attach a namespace to a network. Idempotent. Raises: DriverError, and leaves nothing behind."""
        record = self._directory / f"{alloc_id}.json"
        if (known := _load(record)) and known.get("result"):
            return _status(known["result"])
        network = _read(self._config_dir, self._described).get(name)
        if network is None:
            known_names = ", ".join(self.names()) or "none"
            raise DriverError(
                f'this node has no network "{name}" in {self._config_dir} (networks there: {known_names})'
            )
        for key, value in arguments.items():
            if ";" in key + value or "=" in key:
                raise DriverError(f'the CNI argument "{key}" must not contain ";", or "=" in its name')
        task = Attachment(network=network, namespace=namespace, ports=_mappings(ports), arguments=dict(arguments))
        self._directory.mkdir(parents=True, exist_ok=True)
        _save(record, task)
        result: Result | None = None
        try:
            for plugin in _plugins(network):
                result = self._run("ADD", alloc_id, task, plugin, result) or result
        except DriverError:
            with contextlib.suppress(DriverError):  # the teardown is retried later
                self.remove(alloc_id)
            raise
        _save(record, {**task, "result": result or {}})
        return _status(result or {})

    def hung_directory(self) -> str:
        """A directory of configurations or plugins that does not respond; empty if all respond."""
        return next((one for one in (str(self._config_dir), *self._plugin_dirs) if not responds(one)), "")

    def used(self) -> tuple[str, ...]:
        """Allocations whose network is not torn down yet."""
        return tuple(path.stem for path in self._directory.glob("*.json"))

    def remove(self, alloc_id: str) -> None:
        """Tear down an allocation's network. Idempotent; call again after a DriverError."""
        record = self._directory / f"{alloc_id}.json"
        if (task := _load(record)) is None:
            record.unlink(missing_ok=True)
            return
        problems = []
        for plugin in reversed(_plugins(task["network"])):
            try:
                self._run("DEL", alloc_id, task, plugin, task.get("result"))
            except DriverError as error:  # the other plugins must still run
                problems.append(str(error))
        if problems:
            raise DriverError("; ".join(problems))
        record.unlink(missing_ok=True)

    def _described(self) -> dict[str, Network]:
        """CNI configurations by network name: `.conflist` files, and single-plugin `.conf` and `.json` files."""
        found: dict[str, Network] = {}
        for path in sorted(self._config_dir.glob("*")):
            if path.suffix not in (".conflist", ".conf", ".json"):
                continue
            try:
                described: Network = json.loads(decode_text(path.read_bytes(), path))
            except OSError, ValueError:
                continue
            if isinstance(described, dict) and isinstance(described.get("name"), str):
                found.setdefault(described["name"], described)
        return found

    def _run(
        self, command: str, alloc_id: str, task: Attachment, plugin: Plugin, before: Result | None
    ) -> Result | None:
        """Run one plugin. Raises: DriverError with the plugin's message."""
        kind = str(plugin.get("type", ""))
        places = (Path(directory, kind) for directory in self._plugin_dirs)
        program = next((path for path in places if _read(path.parent, path.is_file)), None)
        if not re.fullmatch(r"[\w.-]+", kind) or program is None:
            raise DriverError(f'the CNI plugin "{kind}" is in none of {", ".join(self._plugin_dirs)}')
        network = task["network"]
        settings: dict[str, object] = {
            "cniVersion": network.get("cniVersion", "0.4.0"),
            "name": network["name"],
            **plugin,
        }
        if (plugin.get("capabilities") or {}).get("portMappings"):
            settings["runtimeConfig"] = {"portMappings": task["ports"]}
        if before:
            settings["prevResult"] = before
        arguments = {"IgnoreUnknown": "true", **task["arguments"]}
        environment = {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": alloc_id,
            "CNI_NETNS": task["namespace"],
            "CNI_IFNAME": INTERFACE,
            "CNI_PATH": ":".join(self._plugin_dirs),
            "CNI_ARGS": ";".join(f"{key}={value}" for key, value in arguments.items()),
        }
        return _response(f"CNI plugin {kind}", command, [str(program)], settings, environment)


def _save(record: Path, task: Attachment) -> None:
    draft = record.with_suffix(".draft")
    draft.write_text(json.dumps(task))
    draft.replace(record)


def _load(record: Path) -> Attachment | None:
    """None if the record is missing or damaged. Records are not synced, so a power loss may leave one empty."""
    try:
        task: Attachment = json.loads(record.read_text())
        if task.keys() >= {"namespace", "ports", "arguments"} and "name" in task["network"]:
            return task
    except FileNotFoundError:
        return None
    except ValueError, KeyError, TypeError, AttributeError:
        pass
    log.warning("%s is damaged: the CNI plugins may keep what they have set up for that allocation", record)
    return None


def _read[T](directory: Path, work: Callable[[], T]) -> T:
    try:
        return within_deadline(directory, work)
    except PathHangs as error:
        raise DriverError(str(error), recoverable=True) from None


def _version_of(plugin: Path) -> str:
    try:
        return _version(str(plugin), within_deadline(plugin, plugin.stat).st_mtime_ns)
    except OSError, subprocess.SubprocessError:
        return UNKNOWN_VERSION


def _response(
    who: str, command: str, program: Sequence[str], settings: Mapping[str, object], environment: Mapping[str, str]
) -> Result | None:
    try:
        done = run_program(program, environment, timeout=TIMEOUT, given=json.dumps(settings).encode())
    except subprocess.TimeoutExpired:
        raise DriverError(f"{who} did not finish {command} within {TIMEOUT:g} s", recoverable=True) from None
    except OSError as error:
        raise DriverError(f"{who} cannot be run: {error.strerror}") from None
    try:
        output: Result | None = json.loads(done.stdout) if done.stdout.strip() else None
    except ValueError:
        output = None
    if done.returncode != 0:
        text = output.get("msg") if isinstance(output, dict) else done.stderr.decode(errors="replace").strip()[-500:]
        raise DriverError(f"{who} failed on {command}: {text or f'exit code {done.returncode}'}", recoverable=True)
    return output if isinstance(output, dict) else None


def _plugins(network: Network) -> Sequence[Plugin]:
    return network.get("plugins") or (network,)


def _mappings(ports: PortMap) -> list[dict[str, str | int]]:
    return [
        {"hostPort": host, "containerPort": inside, "protocol": protocol, "hostIP": address}
        for address, host, inside in ports.values()
        for protocol in ("tcp", "udp")
    ]


def _status(result: Result) -> NetworkStatus:
    """A plugin chain's result, as reported to the servers."""
    addresses = [str(ip.get("address", "")).partition("/")[0] for ip in result.get("ips") or ()]
    given = result.get("dns") or {}
    dns = {
        "Servers": given.get("nameservers"),
        "Searches": given.get("search") or ([given["domain"]] if given.get("domain") else None),
        "Options": given.get("options"),
    }
    return NetworkStatus(
        interface_name=INTERFACE,
        address=next((address for address in addresses if ":" not in address), ""),
        address_ipv6=next((address for address in addresses if ":" in address), ""),
        dns=dns if any(dns.values()) else None,
    )


@lru_cache(maxsize=64)
def _version(path: str, changed_at: int) -> str:
    """The version that a plugin prints when run without a command, cached by modification time."""
    done = subprocess.run([path], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=5, check=False)
    found = re.search(r"v(\d+\.\d+\.\d+)", done.stdout + done.stderr)
    protocols = re.findall(r"\d+\.\d+\.\d+", done.stdout + done.stderr)
    return found[1] if found else protocols[-1] if protocols else UNKNOWN_VERSION
