"""What a person waits for, in turns with a peer.

    python -m benchmarks.waits [--only dev,up,pip,rollout,serve,lists,idle] [--systems orch,peer] [--runs 1]

    dev      from the start of `orch dev` or `nomad agent -dev` until a job runs
    up       `orch up` with three servers, on three running raylets of this machine
    pip      a first and a second `orch run -pip pandas` that imports pandas; the peer is uv with an empty cache
    rollout  `job run` for an update of five allocations, one at a time, with a `min_healthy_time` of 100 ms
    serve    a first `orch serve` of a program that starts at once
    lists    everyday reads at 1,000 and at `--jobs` finished jobs on fake nodes; medians of three
    idle     the CPU of an idle `orch dev`; the peer is `ray.init` without a dashboard

Needs root. `systems.py` starts the clusters, `lists.py` fills and reads a cluster, and `measurements.py` has the rest.
"""
