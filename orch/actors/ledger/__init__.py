"""One ledger with Ray: what orch allocates, Ray does not hand out, and the reverse.

Each node agent reserves its allocations' resources in Ray with detached placement groups that are pinned to its Ray
node. An allocation starts only once its reservation is granted. The agent also reports what Ray's own work holds, so
that the scheduler places around it; an allocation that loses a race with Ray is declined and placed again.

    layout.py                    what a host advertises to Ray, in blocks and cards        pure
    blocks.py, cards.py          which groups to hold for CPU and memory, and for GPUs     pure
    core.py                      which allocations start, wait or are declined             pure
    demand.py                    which blocked jobs become autoscaler demand               pure
    groups.py                    the calls to Ray
    free_ids.py                  the IDs of removed groups, for reuse
    scaling.py                   whether an autoscaler really runs
    holders.py                   which of Ray's actors and tasks hold the GPUs
    readings.py                  runs on each server: one listing of Ray's free resources for all hosts
    feed.py                      a host's part of that listing
    periods.py                   how often Ray's nodes are listed
    keeper.py                    runs the core on a node agent
    autoscaler.py                runs on the leader: demand, idle hosts, stale groups
    ray_driver.py                the environment of a task that is a Ray driver

Groups have fixed names, so creating a group is idempotent and a new agent finds the groups of its predecessor.
"""
