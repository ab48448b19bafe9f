"""AMD's GPUs as ROCm sees them: the nodes of the kernel's KFD topology. A partitioned card has several nodes."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from orch.devices.pci_kinds import read

INTEGRATED_TARGETS: Final = frozenset(
    {70000, 80001, 90002, 90009, 90012, 100103, 100303, 100305, 100306, 100307, 110003, *range(110500, 110504)}
)
"""The `gfx_target_version` of the graphics in AMD's desktop and laptop CPUs."""
INTEGRATED_MEMORY: Final = 1 << 30
"""No compute card has this little memory; it is the RAM that the firmware sets aside for a CPU's graphics."""


class KfdNode(NamedTuple):
    """One GPU or partition. `card` is its PCI domain, bus and device; the kernel numbers partitions as functions."""

    number: int
    render_file: str
    card: tuple[int, int]
    memory: int
    is_integrated: bool


def kfd_nodes(root: Path) -> list[KfdNode]:
    """The GPU nodes in ROCm's order, which need not be PCI order."""
    nodes = []
    for directory in (root / "sys/class/kfd/kfd/topology/nodes").glob("[0-9]*"):
        values = _properties(directory)
        if minor := values.get("drm_render_minor"):
            location = values.get("location_id")
            nodes.append(
                KfdNode(
                    number=int(directory.name),
                    render_file=f"/dev/dri/renderD{minor}",
                    card=(-1, minor) if location is None else (values.get("domain", 0), location >> 3),
                    memory=_properties(directory / "mem_banks/0").get("size_in_bytes", 0),
                    is_integrated=values.get("gfx_target_version") in INTEGRATED_TARGETS,
                )
            )
    return sorted(nodes)


def _properties(directory: Path) -> dict[str, int]:
    pairs = (line.partition(" ") for line in read(directory / "properties").splitlines())
    return {name: int(value) for name, _, value in pairs if value.isdecimal()}
