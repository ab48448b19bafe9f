"""Inspects and prepares the hosts of a Ray cluster, and starts orch's actors there.

`host_calls.py` runs a function on a host. `survey.py`, `host_checks.py`, `disks.py` and `host_certificates.py` run that
way before `ray_launcher.py` starts the actors. `running.py` asks running actors for their settings, and
`host_watcher.py` starts a node agent on each host that joins Ray later. `dedicated.py` has the rules of dedicated
hosts. On the leader, `autoscaler.py` asks Ray for hosts and wakes idle hosts, if an autoscaler runs (`scaling.py`).
"""
