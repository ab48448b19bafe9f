"""A node provider for Ray's autoscaler that orders pods from `autoscaled_pods.Pods`.

The provider runs in the head's pod, which has no privileges. So an order is a file with the pod's tags, and the test
keeps a pod running for each file.
"""

import json
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Any

from ray.autoscaler.node_provider import NodeProvider


class Provider(NodeProvider):
    @property
    def _orders(self) -> Path:
        return Path(self.provider_config["orders"])

    def non_terminated_nodes(self, tag_filters: Any) -> list[str]:
        names = [path.stem for path in self._orders.glob("*.json")]
        return [name for name in names if tag_filters.items() <= self.node_tags(name).items()]

    def node_tags(self, node_id: str) -> dict[str, str]:
        with suppress(FileNotFoundError):  # the pod has just ended
            return dict(json.loads((self._orders / f"{node_id}.json").read_text()))
        return {}

    def is_running(self, node_id: str) -> bool:
        return (self._orders / f"{node_id}.json").exists()

    def create_node(self, node_config: Any, tags: Any, count: int) -> None:
        for _ in range(count):
            draft = self._orders / uuid.uuid4().hex
            draft.write_text(json.dumps(tags))
            draft.rename(draft.with_suffix(".json"))

    def terminate_node(self, node_id: str) -> None:
        (self._orders / f"{node_id}.json").unlink(missing_ok=True)
