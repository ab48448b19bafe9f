"""The decisions of one ledger with Ray: what orch allocates, Ray does not hand out, and the reverse.

Each node agent reserves its allocations' resources in Ray with detached placement groups that are pinned to its Ray
node. An allocation starts only once its reservation is granted. The agent also reports what Ray's own work holds, so
that the scheduler places around it; an allocation that loses a race with Ray is declined and placed again.

- `layout.py`: what a host advertises to Ray, in blocks and cards
- `blocks.py`, `cards.py`: which groups to hold for CPU and memory, and for GPUs
- `keeping.py`: when unused groups go back to Ray
- `reservations.py`: which allocations start, wait or are declined
- `demand.py`, `allowance.py`: which blocked jobs become autoscaler demand
- `periods.py`: how often Ray's nodes are listed

`node/ledger/` acts on these decisions through `common/ledger/`. `server/ray_readings.py` lists Ray's free resources for
all hosts, and the leader runs `actors/hosts/autoscaler.py`.
"""
