"""Collects what a Python function needs on a node: its code, its arguments, the user's modules and their globals.

`bundle.py` is the entry point. `module_graph.py`, `module_state.py` and `global_sides.py` work out whether a global
takes the caller's value or the node's value. `fingerprint.py` tells whether a kept worker's code is still current.
"""
