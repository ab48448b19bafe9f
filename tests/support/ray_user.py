"""A Ray driver that tests control: it reads one JSON call for each line of its input, and prints the result."""

from __future__ import annotations

import fcntl
import json
import sys
from pathlib import Path
from typing import Any

import ray
from ray.util.placement_group import PlacementGroup


@ray.remote
class Holder:
    """Locks a file for each of its GPUs, as the tests' orch tasks do, and records a GPU that is locked already."""

    def __init__(self, locks: str) -> None:
        self.files = []
        for gpu in ray.get_gpu_ids():
            self.files.append(Path(locks, f"GPU-{gpu}").open("w"))  # noqa: SIM115
            try:
                fcntl.flock(self.files[-1], fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                Path(locks, f"shared-by-actor-GPU-{gpu}").touch()

    def gpus(self) -> list[str]:
        return [f"GPU-{gpu}" for gpu in ray.get_gpu_ids()]

    def unlock(self) -> None:
        for file in self.files:
            file.close()


class Calls:
    def __init__(self, locks: str) -> None:
        self.locks = locks
        self.actors: dict[str, tuple[Any, Any]] = {}

    def start(self, name: str, gpus: int, cpus: int = 0) -> None:
        actor = Holder.options(num_gpus=gpus, num_cpus=cpus).remote(self.locks)  # type: ignore[attr-defined]
        self.actors[name] = actor, actor.gpus.remote()

    def gpus(self, name: str) -> list[str] | None:
        """None while the actor waits."""
        started = self.actors[name][1]
        return ray.get(started) if ray.wait([started], timeout=0)[0] else None

    def stop(self, name: str) -> None:
        if self.gpus(name) is not None:
            ray.get(self.actors[name][0].unlock.remote())
        ray.kill(self.actors.pop(name)[0])

    def available(self, resource: str) -> float:
        return float(ray.available_resources().get(resource, 0))  # type: ignore[no-untyped-call]

    def groups(self) -> list[str]:
        """The placement groups, as `RESOURCE` or `demand`."""
        names = (one["name"] for one in ray.util.placement_group_table().values() if one["state"] != "REMOVED")
        names = (name for name in names if name.startswith("orch/"))
        return sorted("demand" if "/demand/" in name else name.split("/")[2] for name in names)

    def removed(self) -> int:
        return sum(one["state"] == "REMOVED" for one in ray.util.placement_group_table().values())

    def scaling(self, worker_type: str) -> str:
        from orch.actors.hosts.scaling import ask_head

        return ask_head(worker_type).value

    def demanded(self) -> list[str]:
        from orch.common.ledger.groups import demanded

        return sorted({name for shape in demanded() for name in shape})

    def ask_for_everything(self, is_wanted: bool) -> None:
        """A placement group that stays pending on one host, although each of its bundles would fit."""
        if is_wanted:
            ray.util.placement_group([{"CPU": 1, "GPU": 1, "memory": 2.0**20}] * 2, "STRICT_SPREAD", name="wide")
        else:
            ray.util.remove_placement_group(ray.util.get_placement_group("wide"))

    def listed_groups(self) -> list[str]:
        """The resources of the ledger's groups whose markers are in the servers' listing."""
        from orch.common.ledger.groups import HostGroups
        from orch.common.ledger.listing import list_nodes
        from orch.core.ledger.layout import Slot

        host = HostGroups()
        for key, one in ray.util.placement_group_table().items():
            if one["state"] == "CREATED" and one["name"].startswith(f"orch/{host.node_id}/"):
                _, _, resource, number = one["name"].split("/")
                host._handles[Slot(resource, int(number))] = PlacementGroup(ray.PlacementGroupID(bytes.fromhex(key)))
        available = list_nodes(wants_demand=False).available[host.node_id]
        return sorted(slot.resource for slot in host._handles if host.marker(slot) in available)

    def orch_actors(self) -> list[str]:
        return [actor["name"] for actor in ray.util.list_named_actors(all_namespaces=True)]

    def nodes_ever(self) -> int:
        return len(ray.nodes())  # type: ignore[no-untyped-call]

    def nodes(self) -> int:
        return sum(node["Alive"] for node in ray.nodes())  # type: ignore[no-untyped-call]


if __name__ == "__main__":
    ray.init(address=sys.argv[1], log_to_driver=False, logging_level="ERROR")
    calls = Calls(sys.argv[2])
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print("result", json.dumps(getattr(calls, method)(*arguments)), flush=True)
