"""The simulations by name."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.cluster.options import draw_cluster_options, simpler_cluster_options
from orch.sim.cluster.run import ClusterRun
from orch.sim.hunt import Kind
from orch.sim.mutants import MUTANTS
from orch.sim.options import draw_options, simpler_options
from orch.sim.regions.mutants import REGIONS_MUTANTS
from orch.sim.regions.options import draw_regions_options, simpler_regions_options
from orch.sim.regions.run import RegionsRun
from orch.sim.run_data.mutants import RUN_DATA_MUTANTS
from orch.sim.run_data.options import draw_run_data_options, simpler_run_data_options
from orch.sim.run_data.run import simulate_run_data
from orch.sim.world import World

RAFT: Final = Kind(
    name="raft",
    draw=draw_options,
    run=lambda options, story: World(options, story=story).run(),
    simpler=simpler_options,
    skip=lambda options, skipped: replace(options, skipped=skipped),
    mutants=MUTANTS,
)
"""Raft alone: servers with their logs, disks and network."""

CLUSTER: Final = Kind(
    name="cluster",
    draw=draw_cluster_options,
    run=lambda options, story: ClusterRun(options, story=story).run(),
    simpler=simpler_cluster_options,
    skip=lambda options, skipped: replace(options, skipped=skipped),
    mutants=CLUSTER_MUTANTS,
)
"""Whole clusters: servers, schedulers, nodes and their users."""

REGIONS: Final = Kind(
    name="regions",
    draw=draw_regions_options,
    run=lambda options, story: RegionsRun(options, story).run(),
    simpler=simpler_regions_options,
    skip=lambda options, skipped: replace(options, skipped=skipped),
    mutants=REGIONS_MUTANTS,
)
"""Three federated regions with multi-region rollouts, overflow jobs and revoked tokens."""

RUNDATA: Final = Kind(
    name="rundata",
    draw=draw_run_data_options,
    run=simulate_run_data,
    simpler=simpler_run_data_options,
    skip=lambda options, skipped: replace(options, skipped=skipped),
    mutants=RUN_DATA_MUTANTS,
)
"""The store of run data, with gangs that write checkpoints."""

WORLDS: Final[Mapping[str, Kind[Any]]] = {kind.name: kind for kind in (CLUSTER, RAFT, REGIONS, RUNDATA)}
