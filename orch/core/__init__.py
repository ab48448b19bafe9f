"""The pure state machines that make orch's decisions.

Nothing here does I/O, reads a clock, draws random numbers or imports asyncio or Ray. Events and `now` go in, and
effects come out, so the same code runs in tests, in the simulators and on Ray.

A package imports only from the rows below its own, which `lint-imports` checks:

    job_state                                                     what became of a job, for every client
    serving                                                       the requests and replicas of endpoints
    operations                                                    a user's write, as Raft commands
    scheduling                                                    an evaluation, as a plan
    broker, watchers, lifecycle, acl, limits, regions, run_data   see below
    raft, state                                                   the replicated log, and the tables that the log builds

- `broker/`     which evaluation runs next, and which part of a plan still fits
- `watchers/`   the leader's reactions to time and to node updates
- `lifecycle/`  when an allocation's tasks start, restart and stop
- `acl/`        who may do what
- `limits/`     which work starts, waits or is rejected under load
- `regions/`    membership and replication in a federation
- `run_data/`   the formats and rules of uploads, checkpoints and outputs
"""
