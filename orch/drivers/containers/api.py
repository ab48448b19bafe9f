"""The parts of the Docker Engine API's documents that orch reads back or changes after building them."""

from typing import Required, TypedDict


class Ulimit(TypedDict):
    Name: str
    Soft: int
    Hard: int


class DaemonMount(TypedDict, total=False):
    Type: Required[str]
    Target: Required[str]
    ReadOnly: bool
    Source: str
    TmpfsOptions: dict[str, int]
    BindOptions: dict[str, str]
    VolumeOptions: dict[str, object]


class LogSettings(TypedDict):
    Type: str
    Config: dict[str, str]


class HostConfig(TypedDict, total=False):
    Binds: list[str]
    Mounts: list[DaemonMount]
    Ulimits: list[Ulimit]
    LogConfig: LogSettings
    Runtime: str
    CgroupParent: str
    DeviceRequests: list[dict[str, object]]
    MemoryReservation: int
    MemorySwap: int
    MemorySwappiness: int


class CreateRequest(TypedDict):
    """The body of `POST /containers/create`."""

    Image: str
    HostConfig: HostConfig


class PullProgress(TypedDict, total=False):
    """A message of `POST /images/create`."""

    id: str
    status: str
    progressDetail: dict[str, int]
    errorDetail: dict[str, object]
    error: str
    """Deprecated since API 1.48, but older daemons may send only this."""


def failure_in(message: PullProgress) -> str:
    """The reason if this message of a pull or a load reports a failure; otherwise empty."""
    if "errorDetail" not in message and "error" not in message:
        return ""
    return str((message.get("errorDetail") or {}).get("message") or message.get("error") or "the daemon gave no reason")


class NetworkSettings(TypedDict, total=False):
    """`NetworkSettings` of an inspected container."""

    Networks: dict[str, dict[str, str]] | None
