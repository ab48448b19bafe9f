"""Writes a data set: noisy points of the line y = 3x + 1."""

import json
import random
from pathlib import Path

rng = random.Random(0)
Path("data").mkdir(exist_ok=True)
for part, size in (("train", 800), ("test", 200)):
    xs = [rng.uniform(-1, 1) for _ in range(size)]
    Path(f"data/{part}.json").write_text(json.dumps([(x, 3 * x + 1 + rng.gauss(0, 0.1)) for x in xs]))
print("wrote 1000 points")
