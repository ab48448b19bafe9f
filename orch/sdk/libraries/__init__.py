"""Lets other libraries run their work on the cluster. orch depends on none of them, so each is imported on use.

- `joblib_backend.py`  `orch.joblib_backend`, and so scikit-learn's `n_jobs`
- `hydra_launcher.py`  `hydra/launcher=orch`, which runs a multirun with `hydra_sweep.py`
"""
