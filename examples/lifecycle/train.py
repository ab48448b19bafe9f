"""Fits a line to data/ by gradient descent, and continues from its checkpoint after an interruption."""

import json
import time
from pathlib import Path
from statistics import fmean

points = json.loads(Path("data/train.json").read_text())
checkpoint = Path("saved/state.json")
checkpoint.parent.mkdir(exist_ok=True)
done, slope, offset = json.loads(checkpoint.read_text()) if checkpoint.exists() else (0, 0.0, 0.0)
if done:
    print(f"resuming after step {done}")
for step in range(done + 1, 16):
    errors = [(slope * x + offset - y, x) for x, y in points]
    slope -= fmean(error * x for error, x in errors)
    offset -= fmean(error for error, _ in errors)
    draft = checkpoint.with_suffix(".tmp")
    draft.write_text(json.dumps([step, slope, offset]))
    draft.replace(checkpoint)
    print(f"step {step}: loss {fmean(error**2 for error, _ in errors):.4f}")
    time.sleep(0.7)  # leaves time for an interruption
Path("out").mkdir(exist_ok=True)
Path("out/line.json").write_text(json.dumps([slope, offset]))
