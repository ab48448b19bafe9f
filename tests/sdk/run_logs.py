"""The output of a run that completes."""

TIMEOUT = 60


def lines(job, **which):
    return list(job.wait("complete", TIMEOUT).logs(**which))
