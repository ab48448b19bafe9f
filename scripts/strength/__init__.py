"""Measures whether the fast tests can fail: branch coverage, and a random sample of cosmic-ray's mutants.

`workspace.py` keeps a copy of the repository, and starts `runner.py` there in a sandbox. `sample.py` draws the mutants,
and `selection.py` chooses the tests for each mutant.
"""
