"""What a region of thousands of hosts costs its servers and Ray's head, measured with hollow hosts.

- `__main__.py` the command, and its table of cases
- `usage.py`    CPU time and memory of processes
"""
