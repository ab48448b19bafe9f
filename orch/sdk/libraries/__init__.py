"""Lets other libraries run their work on the cluster. orch depends on none of them, so each is imported on use.

- `joblib_backend.py`  `orch.joblib_backend`, which gives joblib the backend of `joblib_batches.py`
- `hydra_launcher.py`  `hydra/launcher=orch`, which runs a multirun with `hydra_sweep.py` and `hydra_configs.py`
"""
