"""A Ray driver that tests control: it reads one JSON call for each line of its input, and prints the result."""

from __future__ import annotations

import fcntl
import json
import sys
import time
from pathlib import Path
from typing import Any

import ray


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

    def records(self) -> int:
        return len(ray.util.placement_group_table())

    def end_quarantine(self) -> bool:
        """Backdate the free IDs whose removal Ray has had time to finish. Returns whether those are all free IDs."""
        from orch.common.rpc import ray_internals

        keys = [key.split("/") for key in ray_internals.list_keys("")]
        settled = [parts for parts in keys if int(parts[2]) < time.time() - 2]
        for parts in settled:
            if ray_internals.delete_key("/".join(parts)):
                ray_internals.put_key("/".join([*parts[:2], "0", *parts[3:]]))
        return settled == keys

    def pending_group(self, name: str, node_id: str, gpus: list[int]) -> dict[str, Any]:
        """Create and remove a group as orch does. Returns the record of the live group."""
        from orch.common.ledger import groups

        group = groups.create(name, [{"GPU": count} for count in gpus], node_id, is_spread=True)
        record = {**ray.util.placement_group_table(group), "stats": None}
        assert (groups.state_of(name, group), groups.state_of("earlier", group)) == ("PENDING", "REMOVED")
        groups.remove(name)
        groups.release_ids_of_dead_nodes()
        return record

    def demanded(self) -> list[str]:
        from orch.common.ledger.groups import demanded

        return sorted(demanded())

    def ask_for_memory(self, is_wanted: bool) -> None:
        """A placement group that stays pending."""
        if is_wanted:
            ray.util.placement_group([{"memory": 2.0**45}], name="large")
        else:
            ray.util.remove_placement_group(ray.util.get_placement_group("large"))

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
