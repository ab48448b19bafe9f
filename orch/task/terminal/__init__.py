"""The terminal of a run that was typed on a terminal. `cli/runs/run_terminal.py` is the other end.

The pseudo-terminal lives in the task, so the program outlasts any connection. The task's first process is a *relay*:
it writes the program's output to the task's logs as plain text, and sends the same output unchanged to the attached
client, through an exec session. Each part names its place in the log, so a client that has missed a part reads that
part from the log, and the program never waits for a client.

- `start.py`       opens the terminal, and gives it to the program
- `relay.py`       the relay
- `client.py`      the relay's connection to one client
- `frames.py`      what the relay and the client send
- `transcript.py`  turns a terminal's output into a log
"""
