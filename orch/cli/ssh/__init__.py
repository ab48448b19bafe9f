"""`orch ssh`: an SSH server that runs on the user's machine, as the `ProxyCommand` of an SSH client.

    ssh ──pipes──► server.py ──one exec session for each channel──► API ──► node ──► a process in the run

The server offers nothing but exec, so SSH has the token, the permissions and the audit records of exec. A shell or a
command is that process. For SFTP and for forwarded connections, the process is a program of `in_run/`. Files and
addresses are therefore opened by the run's own user, in the run's file system and network, and never by the agent.

An `sshd` in the run was rejected: images lack it, it needs a user with a login shell, and it would need keys.
`openssh.py` has the client's options and the host key.
"""
