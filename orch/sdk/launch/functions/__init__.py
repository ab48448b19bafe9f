"""Collects what a Python function needs on a node: its code, its arguments, the user's modules and their globals.

`bundle.py` is the entry point. `sources.py` and `loaded_code.py` find the source that a loaded module has.
`module_graph.py`, `module_state.py` and `global_sides.py` work out whether a global takes the caller's value or the
node's value. `fingerprint.py` and `bindings.py` tell whether a kept worker's code and globals are still current.
`arguments.py` and `argument_parts.py` find what the calls of a map and of an executor share.
"""
