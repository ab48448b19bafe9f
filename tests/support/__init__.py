"""The helpers that several directories of tests share.

PYTEST_DONT_REWRITE: this file is imported before `conftest.py` registers the package's modules for assertion rewriting.
"""
