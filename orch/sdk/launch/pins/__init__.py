"""Reads what a project declares about its Python and its packages. Each pin is honoured, or the run is rejected.

Poetry itself is not the installer: nodes would have to download Poetry, which ignores `UV_DEFAULT_INDEX`.
`tests/sdk/launch/test_locks.py` compares the results with Poetry's.
"""
