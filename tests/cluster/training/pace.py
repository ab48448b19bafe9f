"""Slows the first starts of a training down, so that a test can stop them. The argument is their number."""

import hashlib
import sys
import time
from pathlib import Path

STEPS = 300


class Pace:
    def __init__(self):
        Path("checkpoints").mkdir(exist_ok=True)
        with Path("checkpoints/starts").open("a") as starts:
            self._is_slow = starts.tell() < int(sys.argv[1])
            starts.write("x")

    def begin(self, step):
        print("starts at", step, flush=True)

    def step(self, step):
        if self._is_slow:
            print("has made step", step, flush=True)
            time.sleep(0.5)

    def finish(self, step, model):
        if step == STEPS:
            weights = b"".join(tensor.detach().numpy().tobytes() for tensor in model.parameters())
            print("weights", hashlib.sha256(weights).hexdigest())
