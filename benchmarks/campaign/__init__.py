"""The fault campaign: three `orch agent` hosts under load and seeded faults, and checks of what the clients saw.

- `hosts.py`       the hosts: network namespaces with an ext4 disk each
- `faults.py`      the kinds of fault, and how they are drawn and injected
- `data_faults.py` flipped bits, server replacement, and backup and restore
- `sick_faults.py` hung mounts, slow and read-only disks, and floods from `flooder.py`
- `variables.py`   clients of variables and locks, which record a history
- `checker/`       a Go program that checks the history with Porcupine; `linearizability.py` runs the program
- `workload.py`    a service, dispatches, gangs under a quota and maps, with their checks
- `churn.py`       a user who keeps changing the jobs of `churn_jobs.py`, with the checks of their final state
- `checkpoints.py` gangs that run `trainer.py`, and downloads of their checkpoints; `generations.py` checks both
- `names.py`       named data: racing puts, publications and deletions, and inputs that come from peers
- `rounds.py`      one fault from injection to recovery
- `report.py`      the counts, and the outage for each kind
"""
