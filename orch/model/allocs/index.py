"""The index in an allocation's name. Commands that must start quickly use it, so it imports no record."""


def index_in(name: str, job_id: str, group: str) -> int:
    """The inverse of `alloc_name`, for a caller without the `Allocation`; 0 for a name of another form (R-123)."""
    digits = name[len(job_id) + len(group) + 2 : -1]
    return int(digits) if digits.isdecimal() else 0
