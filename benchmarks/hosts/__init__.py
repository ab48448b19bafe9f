"""What a region of thousands of hosts costs its servers and Ray's head, measured with hollow hosts.

- `__main__.py`    the command, and its table of standalone cases
- `cases.py`       the cases that share a fleet; `jobs.py` is their workload, and `curves.py` compares the sizes
- `calibration.py` hollow hosts beside real hosts
- `head_loss.py`   hollow hosts with tasks, while Ray's head moves
- `fleet.py`       the regions with their generators, and the figures
- `region.py`      real `orch agent` hosts on loopback
- `probe.py`       counters inside the real hosts' processes, which import `preload.py`
- `generator.py`   the actor with many hollow hosts; `plan.py` has its settings
- `hollow.py`      one hollow host; `runtime.py` is its stub runtime, and `hollow_agent.py` its `orch agent`
- `background.py`  the hosts' tasks
- `usage.py`       CPU time and memory of processes

Ray's head, with hollow raylets:

- `raylets.py`, `head_move.py`, `bring_up.py`   the cases; `nomad_idle.py` measures Nomad
- `raylets_rig.py`     the real head and one real host, whose calls `raylets_trace.py` records
- `raylets_hollow.py`  the hollow raylets, which replay those calls as `raylets_script.py` adapts them
- `raylets_wire.py`    their server for the head's calls
"""
