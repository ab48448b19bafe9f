"""Fits a line to data/ by gradient descent, and continues from its checkpoint after an interruption."""

import json
import signal
import sys
import time
from pathlib import Path
from statistics import fmean

import orch

signal.signal(signal.SIGINT, lambda *_: sys.exit("interrupted"))
points = json.loads(Path("data/train.json").read_text())
checkpoint = Path("saved/state.json")
checkpoint.parent.mkdir(exist_ok=True)
done, slope, offset = json.loads(checkpoint.read_text()) if checkpoint.exists() else (0, 0.0, 0.0)
if done:
    print(f"resuming after step {done}")
for step in range(done + 1, 21):
    errors = [(slope * x + offset - y, x) for x, y in points]
    slope -= fmean(error * x for error, x in errors)
    offset -= fmean(error for error, _ in errors)
    checkpoint.write_text(json.dumps([step, slope, offset]))
    orch.save_complete()
    print(f"step {step}: loss {fmean(error**2 for error, _ in errors):.4f}")
    time.sleep(0.7)  # leaves time for an interruption
Path("out").mkdir(exist_ok=True)
Path("out/line.json").write_text(json.dumps([slope, offset]))
