"""Tests that need Windows Python. `test_node.py` runs them under wine; on Windows use `pytest --noconftest`."""
