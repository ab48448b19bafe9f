"""Gives a run its Python (`interpreters.py`) and its packages (`installation.py`), which a node caches."""
