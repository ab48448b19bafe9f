"""The ledger's calls to Ray, which nodes and servers share. `core/ledger/` has the decisions.

Groups have fixed names (`groups.py`), so creating a group is idempotent and a new agent finds the groups of its
predecessor. `listing.py` lists Ray's free resources.
"""
