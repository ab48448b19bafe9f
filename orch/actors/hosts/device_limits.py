"""Reads the device masks with which this host's raylet was started."""

from __future__ import annotations

import os
from contextlib import suppress

from orch.common.ledger import groups
from orch.common.rpc import ray_internals
from orch.model.nodes.device_limits import DeviceLimit, device_limits


def limits_of_this_host() -> tuple[DeviceLimit, ...]:
    """Call this in a Ray actor. Blocks. Raises: SystemFailure."""
    environment = dict(os.environ)
    for resource, variables in groups.MASKS.items():
        for variable in variables:
            if environment.get(variable) == "":  # older versions of Ray empty the mask in an actor without accelerators
                with suppress(KeyError):
                    environment[variable] = ",".join(ray_internals.original_mask(resource))
    node = groups.node_record(groups.HostGroups().node_id)
    return device_limits(environment, int(node["Resources"].get("GPU", 0)))
