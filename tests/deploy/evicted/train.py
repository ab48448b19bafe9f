"""Data-parallel SGD with momentum on two ranks, which save together at the stop signal.

    train.py DIRECTORY [STEPS]

Each rank notes its finished steps in DIRECTORY. Without STEPS, the training is slow, and ends when DIRECTORY has the
file `finish`.
"""

import json
import os
import random
import signal
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path

RANK = int(os.environ["RANK"])
MASTER = (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
SHARED = Path(sys.argv[1])
STEPS = int(sys.argv[2]) if sys.argv[2:] else None
SAVED = Path("checkpoints/state.json")
SIZE = 4
signals = []


def connect():
    """The connection to the other rank. Exits at a stop signal."""
    listener = socket.create_server(("", MASTER[1])) if RANK == 0 else None
    while not signals:
        with suppress(OSError):
            if listener is None:
                return socket.create_connection(MASTER, timeout=1)
            listener.settimeout(0.1)
            return listener.accept()[0]
        time.sleep(0.1)
    sys.exit()


def gradient(weights, step):
    """Of the squared error on this rank's noisy sample, so that every step changes the weights."""
    sample = random.Random(2 * step + RANK)
    inputs = [sample.gauss(0, 1) for _ in weights]
    error = sum((weight - 3) * value for weight, value in zip(weights, inputs, strict=True)) + sample.gauss(0, 1)
    return [error * value for value in inputs]


def save(state):
    if RANK == 0:
        SAVED.parent.mkdir(exist_ok=True)
        SAVED.with_suffix(".tmp").write_text(json.dumps(state))
        SAVED.with_suffix(".tmp").replace(SAVED)


def train(peer, diary):
    messages = peer.makefile()
    state = {"step": 0, "weights": [0.0] * SIZE, "velocity": [0.0] * SIZE}
    if SAVED.exists():
        state = json.loads(SAVED.read_text())
    while True:
        is_done = state["step"] == STEPS if STEPS else (SHARED / "finish").exists()
        own = {"gradient": gradient(state["weights"], state["step"]), "stop": bool(signals), "done": is_done}
        peer.sendall(f"{json.dumps(own)}\n".encode())
        other = json.loads(messages.readline())
        if own["done"] or other["done"]:
            if RANK == 0:
                Path("model.json").write_text(json.dumps(state))
            return
        if own["stop"] or other["stop"]:
            save(state)
            return
        for index in range(SIZE):
            mean = (own["gradient"][index] + other["gradient"][index]) / 2
            state["velocity"][index] = 0.9 * state["velocity"][index] + mean
            state["weights"][index] -= 1e-4 * state["velocity"][index]
        state["step"] += 1
        print(state["step"], socket.gethostname(), os.getuid(), file=diary, flush=True)
        if state["step"] % 100 == 0:
            save(state)
        time.sleep(0 if STEPS else 0.1)


signal.signal(signal.SIGINT, lambda number, _: signals.append(number))
with connect() as connection, (SHARED / f"steps-{RANK}").open("a") as notes:
    connection.settimeout(None)
    train(connection, notes)
signal.signal(signal.SIGINT, signal.SIG_IGN)  # the other rank's stop may have come before this rank's signal
