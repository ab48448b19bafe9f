"""Functions for a worker on the bench, each written as one expression."""

SOURCE = """
import atexit, os, signal, subprocess, time
def count(name):
    with open(os.environ["NOMAD_ALLOC_DIR"] + "/" + name, "a") as file:
        file.write("x")
        return file.tell()
def forever():
    count("runs")
    count("started")
    while True:
        time.sleep(0.02)
def save():
    open(os.environ["ORCH_CHECKPOINT_DIR"] + "/step", "w").close()
def fail():
    raise ValueError("diverged")
"""


def function(expression, *, takes_state=False):
    """A function of `number` that travels by value, as that of a script does."""
    names = {"__name__": "__main__"}
    exec(f"{SOURCE}\ndef made({'state, ' * takes_state}number=None):\n    return {expression}", names)
    return names["made"]


def counted(bench, name):
    return len((bench.shared / name).read_text())
