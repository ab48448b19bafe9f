"""The logic of `orch team`. A team is no object of the cluster, only a convention for naming other objects.

`plan` compares the objects that a team needs with the objects that exist. `invitation` is the format of the file that
carries a context to a member. Neither does I/O.
"""
