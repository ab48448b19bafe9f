"""The Ray that orch starts for itself, and the directories of `orch dev`.

`own_ray.py` has the settings of every Ray that orch starts, and starts the private Ray of a dev cluster.
`ray_daemons.py` and `on_demand.py` keep that Ray small. `forked_workers.py` starts its first workers quickly, with
the scripts `fork_server.py` and `worker_stub.py`. `home.py` removes a dev cluster's directory, even after a kill.
"""
