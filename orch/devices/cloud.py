"""Cloud fingerprinting: instance attributes from the cloud's metadata service.

The service is contacted only when the firmware names that cloud, or when the operator sets `cloud.metadata_url`. Node
registration does not wait for the response, and a response counts only if it has that cloud's format.
"""

from __future__ import annotations

import http.client
import json
import logging
import os
import re
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import Any, Final, final
from urllib.error import HTTPError

from orch.model.options import node

log: Final = logging.getLogger("orch.runtime")
METADATA_URL: Final = "http://169.254.169.254"
TIMEOUT: Final = 2.0
MAX_RESPONSE: Final = 1 << 20

AMAZON: Final = {
    "ami-id": "", "instance-life-cycle": "", "instance-type": "", "placement/availability-zone": "",
    "hostname": "unique.", "instance-id": "unique.", "local-hostname": "unique.", "local-ipv4": "unique.",
    "mac": "unique.", "public-hostname": "unique.", "public-ipv4": "unique.",
}  # fmt: skip
"""The EC2 metadata paths to read, each with the prefix of its node attribute."""
AZURE: Final = {
    "platform.azure.location": "compute/location",
    "platform.azure.resource-group": "compute/resourceGroupName",
    "platform.azure.scale-set": "compute/vmScaleSetName",
    "platform.azure.vm-size": "compute/vmSize",
    "platform.azure.zone": "compute/zone",
    "unique.platform.azure.id": "compute/vmId",
    "unique.platform.azure.name": "compute/name",
    "unique.platform.azure.local-ipv4": "network/interface/0/ipv4/ipAddress/0/privateIpAddress",
    "unique.platform.azure.public-ipv4": "network/interface/0/ipv4/ipAddress/0/publicIpAddress",
    "unique.platform.azure.mac": "network/interface/0/macAddress",
}
OCEAN: Final = {
    "platform.digitalocean.region": "region",
    "unique.platform.digitalocean.id": "droplet_id",
    "unique.platform.digitalocean.hostname": "hostname",
    "unique.platform.digitalocean.private-ipv4": "interfaces/private/0/ipv4/ip_address",
    "unique.platform.digitalocean.public-ipv4": "interfaces/public/0/ipv4/ip_address",
    "unique.platform.digitalocean.public-ipv6": "interfaces/public/0/ipv6/ip_address",
    "unique.platform.digitalocean.mac": "interfaces/public/0/mac",
}

FIRMWARE: Final = {
    "aws": (("class/dmi/id/sys_vendor", "amazon ec2"), ("class/dmi/id/bios_version", ".*amazon"),
            ("hypervisor/uuid", "ec2")),
    "gce": (("class/dmi/id/product_name", "google compute engine"),),
    "azure": (("class/dmi/id/chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77"),),
    "digitalocean": (("class/dmi/id/sys_vendor", "digitalocean"),),
}  # fmt: skip
"""Files under /sys that identify each cloud, with a pattern for the start of their lower-case content."""

Attributes = dict[str, str]


def metadata_urls(options: Mapping[str, str], sysfs: Path = Path("/sys")) -> dict[str, str]:
    """The metadata service of each cloud that this host may contact. Empty off-cloud, or when set to `off`."""
    configured = node.METADATA_URL.text(options) or os.environ.get("ORCH_CLOUD_METADATA_URL", "")
    if configured:
        return {} if configured == "off" else dict.fromkeys(FIRMWARE, configured.rstrip("/"))
    return {
        cloud: METADATA_URL
        for cloud, evidence in FIRMWARE.items()
        if any(re.match(pattern, _firmware(sysfs / name)) for name, pattern in evidence)
    }


def _firmware(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip().lower()
    except OSError:
        return ""


@final
class Cloud:
    """The host's cloud attributes, refreshed by `look`. `url` is one service for all clouds, or a service by cloud."""

    def __init__(self, url: str | Mapping[str, str] | None = None) -> None:
        self._urls = url if isinstance(url, Mapping) else metadata_urls({node.METADATA_URL.name: url or ""})
        self.attributes: Mapping[str, str] = {}
        self._has_answer = False
        self._reported = ""

    def look_until_answered(self) -> bool:
        """Like `look`, but sends no more requests once the metadata service has answered."""
        return not self._has_answer and self.look()

    def look(self) -> bool:
        """Query the metadata services, which may take seconds. Returns whether the attributes changed."""
        with ThreadPoolExecutor(len(CLOUDS), "cloud") as workers:
            responses = list(workers.map(self._ask, self._urls))
        found = next((one for one in responses if one and isinstance(one, dict)), {})
        failure = next((one for one in responses if isinstance(one, str)), None)
        if not found and failure is not None:
            if failure != self._reported:
                self._reported = failure
                log.warning(
                    "cannot read the cloud's metadata; retrying, unless %s is off: %s", node.METADATA_URL.name, failure
                )
            return False
        is_new = found != self.attributes
        self.attributes, self._has_answer = found, True
        return is_new

    def _ask(self, cloud: str) -> Attributes | str:
        """One cloud's attributes, or the reason for a failure that may pass."""
        try:
            return {name: value for name, value in CLOUDS[cloud](self._urls[cloud]).items() if value}
        except (OSError, http.client.HTTPException) as error:
            return {} if _is_final(error) else f"{self._urls[cloud]}: {error}"
        except ValueError, LookupError, TypeError, AttributeError:  # a service responded, but not this cloud's
            return {}


def _is_final(error: Exception) -> bool:
    """Whether the service has no such data, and is not merely busy or unavailable."""
    return isinstance(error, HTTPError) and error.code < 500 and error.code not in (408, 410, 429)


@cache
def _opener() -> urllib.request.OpenerDirector:
    """Without a proxy, because the metadata address is local to this host. Each new opener loads the host's CAs."""
    return urllib.request.build_opener(urllib.request.ProxyHandler({}))


def _get(url: str, headers: Mapping[str, str], *, method: str = "GET", proof: str = "") -> str:
    """The body of a response.

    `proof`: a header that the response must have, `NAME: VALUE`. Raises: OSError, ValueError.
    """
    request = urllib.request.Request(url, headers=dict(headers), method=method)
    with _opener().open(request, timeout=TIMEOUT) as response:
        name, _, value = proof.partition(": ")
        if proof and response.headers.get(name) != value:
            raise ValueError(f"{url} is not the expected cloud metadata service")
        text: str = response.read(MAX_RESPONSE).decode()
        return text


def _amazon(url: str) -> Attributes:
    """EC2 metadata, which requires a session token (IMDSv2)."""
    lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
    token = {"X-aws-ec2-metadata-token": _get(f"{url}/latest/api/token", lifetime, method="PUT")}
    if not re.fullmatch(r"i-[0-9a-f]+", _get(f"{url}/latest/meta-data/instance-id", token)):
        return {}
    found = {}
    for key, prefix in AMAZON.items():
        try:
            value = _get(f"{url}/latest/meta-data/{key}", token).strip()
        except HTTPError as error:
            if _is_final(error):  # not every instance has every key
                continue
            raise
        found[f"{prefix}platform.aws.{key.replace('/', '.')}"] = value
    return found


def _google(url: str) -> Attributes:
    text = _get(
        f"{url}/computeMetadata/v1/instance/?recursive=true",
        {"Metadata-Flavor": "Google"},
        proof="Metadata-Flavor: Google",
    )
    metadata = json.loads(text)
    scheduling = metadata.get("scheduling") or {}
    found = {
        "unique.platform.gce.id": str(metadata["id"]),
        "unique.platform.gce.hostname": metadata.get("hostname", ""),
        "platform.gce.cpu-platform": metadata.get("cpuPlatform", ""),
        "platform.gce.machine-type": metadata.get("machineType", "").rpartition("/")[2],
        "platform.gce.zone": metadata.get("zone", "").rpartition("/")[2],
        "platform.gce.scheduling.automatic-restart": str(scheduling.get("automaticRestart", "")),
        "platform.gce.scheduling.on-host-maintenance": str(scheduling.get("onHostMaintenance", "")),
    }
    for card in metadata.get("networkInterfaces") or ():
        network = str(card.get("network", "")).rpartition("/")[2]
        found[f"platform.gce.network.{network}"] = "true"
        found[f"unique.platform.gce.network.{network}.ip"] = str(card.get("ip", ""))
        for number, access in enumerate(card.get("accessConfigs") or ()):
            found[f"unique.platform.gce.network.{network}.external-ip.{number}"] = str(access.get("externalIp", ""))
    found |= {f"platform.gce.tag.{tag}": "true" for tag in metadata.get("tags") or ()}
    return found | {f"platform.gce.attr.{key}": str(value) for key, value in _short(metadata.get("attributes"))}


def _short(attributes: Mapping[str, Any] | None) -> Iterator[tuple[str, Any]]:
    """Only attributes that are useful in constraints. The metadata also contains start-up scripts and keys."""
    return ((key, value) for key, value in (attributes or {}).items() if len(str(value)) <= 256)


def _azure(url: str) -> Attributes:
    metadata = json.loads(_get(f"{url}/metadata/instance?api-version=2019-06-04&format=json", {"Metadata": "true"}))
    if not metadata["compute"]["vmId"]:
        return {}
    found = {name: _at(metadata, path) for name, path in AZURE.items()}
    tags = (tag.partition(":") for tag in str(metadata["compute"].get("tags") or "").split(";") if tag)
    return found | {f"platform.azure.tag.{name}": value for name, _, value in tags}


def _ocean(url: str) -> Attributes:
    metadata = json.loads(_get(f"{url}/metadata/v1.json", {}))
    return {name: _at(metadata, path) for name, path in OCEAN.items()} if metadata["droplet_id"] else {}


def _at(tree: Any, path: str) -> str:
    """The value at a path such as `interface/0/mac`; empty if it is missing."""
    for part in path.split("/"):
        try:
            tree = tree[int(part)] if isinstance(tree, list) else tree[part]
        except LookupError, TypeError:
            return ""
    return str(tree)


CLOUDS: Final[Mapping[str, Callable[[str], Attributes]]] = {
    "aws": _amazon,
    "gce": _google,
    "azure": _azure,
    "digitalocean": _ocean,
}
