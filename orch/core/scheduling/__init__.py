"""The scheduler: from an evaluation to a plan.

    evaluate.py                     the state machine: emits plans, takes their results, retries
      waiting/backfill.py           repeats an attempt that would delay a reservation, with that capacity occupied
      waiting/wait_reason.py        why a job waits, its reservation and what is free
      generic.py, system_jobs/      one attempt: reconcile the job, copy its stops and updates, place the rest
        in_place.py                 which outdated allocations still fit on their nodes, as input to the reconciler
        stopping.py                 the evaluation that ends the wait for a stopped allocation on an unreachable node
        windows.py                  tries only the first empty slots of a large batch job, until a placement fails
        gang.py                     all members of a gang, or none; the plan applier too commits all or none
        placing.py                  the missing allocations: penalties, sticky nodes, job versions, all_at_once
          ranking/select.py         the best feasible node for one allocation
          ranking/bulk.py           the best nodes for a whole group at once
          new_allocs.py             the records of the placed allocations
          gpu_choice.py             whole cards before lesser GPUs, and one vendor for a gang
          extras.py                 a share of the host, and a gang's RDMA adapters, once the nodes are chosen

    one_thread.py    a leader and its scheduler in one thread, for the forecast and the simulators
    views/           the cluster as columns, and the cluster with the plan so far applied
    feasibility/     whether a group may run on a node: constraints, drivers, volumes
    assignment/      which ports, devices, GPU shares and cores an allocation gets
    ranking/         bin packing, spread and affinity scores
    preemption/      which allocations would be evicted
    waiting/         reservations, backfill and quotas
    explanation/     why a group was not placed, and what would help

What makes the scheduler fast:

- All nodes are scored as columns, so the chosen node is the best of all nodes. Sampling nodes, as Nomad does, packs
  worse and is no faster once scores are columns.
- Constraints, drivers, networks and devices give the same result for all nodes of one *kind*, so they are checked once
  for each kind and cached.
- Bin packing scores are cached for each allocation size; only changed nodes are scored again.
- Ports, devices and cores are assigned only on a node that is about to win.
- One more allocation changes only its own node's score, so a whole group is placed with one sort.
- Each scheduler prefers a shard of the nodes (`ranking/shard.py`).
- Similar jobs of one allocation share their first evaluation (`eval_cache.py`).

Nothing here waits, logs or reads a clock. `now` and a seed are inputs, and the same input gives the same plan.
"""
