"""Scores the model in weights/ on the points that training has not seen."""

import json
from pathlib import Path
from statistics import fmean

slope, offset = json.loads(Path("weights/line.json").read_text())
points = json.loads(Path("data/test.json").read_text())
print(f"mean error on {len(points)} test points: {fmean(abs(slope * x + offset - y) for x, y in points):.3f}")
