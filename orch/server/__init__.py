"""Everything that runs in a server: a replica of the state, the HTTP API, and the leader's duties.

- `api/`, `ui/`  the HTTP API and the web UI
- `consensus/`   drives the Raft core, the log on disk and the state store
- `leader/`      what runs only on the leader
- `rpc/`         routes the calls to and from other actors
- `regions/`     federation
- `run_data/`, `history/`, `serving/`: the servers' side of run data, job history and endpoints

`server.py` joins these parts, and `actors/server.py` assembles the server. `broker.py` is the class of the broker
actor. A part gets what it uses, such as the replica and the router, and never the `Server`. Only the ingress's keeper
and the API's routes get the `Server`; routes keep their caches in its `api_state`. `lint-imports` checks that `api/`
lies above `server.py`, and `server.py` above `leader/`, `consensus/`, `regions/`, `rpc/` and `run_data/`.

Followers validate and encode the jobs that they receive, and the jobs of a busy leader (`job_intake.py`).

A busy server must not look dead:

- to Raft: a follower pulls the leader's messages, since responses bypass Ray's queue of calls
  (`consensus/raft_transport.py`)
- to the nodes' deadlines: the leader probes the queues that heartbeats pass (`leader/queue_lag.py`)
- to the watchdog: a late reply to any call counts as a response to the liveness check (`common/rpc/transport.py`)
"""
