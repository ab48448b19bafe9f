"""`orch agent`: the long-running process of a dedicated host. It runs Ray there and keeps orch up.

Ray has one head, and the head keeps nothing that orch needs. So the agents of the server hosts elect a host for the
head, and when that head is lost they elect another. Actors call each other directly, so orch keeps serving on the old
Ray while the new head is a *standby*: every host starts a second Ray, and `orch up` starts actors there, which wait for
the locks of their data directories. Then every host kills its old Ray. Tasks run outside Ray and keep running.

The election needs no consensus of its own: with two heads, only the side that has a Raft quorum accepts writes, and
all agents move to the higher-ranked head as soon as they see both.

- `settings.py`     what the agent needs from the configuration, validated
- `election.py`     which head to run or join (pure)
- `waves.py`        when each host of a large fleet joins a head, and when enough have joined (pure)
- `joining.py`      the agent's part in those waves
- `status.py`       what agents tell each other, and its signature
- `discovery.py`    the authenticated status exchange between agents
- `watch.py`        a client host's long poll to one server host
- `ray_process.py`  starting, watching and stopping this agent's own Ray
- `ray_main.py`     the parent process of Ray's daemons
- `lifetime.py`     the start, the main loop and the shutdown
- `host_state.py`   the named states of this host's runs of Ray (pure)
- `host_events.py`  the events that change those states, and the actions that follow
- `head_move.py`    the transition between those states (pure)
- `daemon.py`       one step of the main loop: observes events, and performs actions
- `bring_up.py`     the child process that runs `orch up`
- `handover.py`     re-executes the agent for an upgrade, while its Ray keeps running
- `auto_mode.py`    takes the dedicated or the shared mode from the cluster
- `node_starter.py` on a dedicated host, the child process that starts the node agent
- `local_ray.py`    how other commands find the Ray of the agent
- `last_data_dir.py`  the check that `data_dir` still names this host's data
- `actors/wiring/waiting_hosts.py`  which live hosts have no actors while the head moves
- `actors/wiring/memory.py`       how much memory a node offers beside Ray
"""
