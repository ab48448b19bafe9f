"""Fit a line in slow steps. The script saves after each step, and continues from its last save.

orch run -checkpoint checkpoints -output model.json train.py
"""

import json
import time
from pathlib import Path

STEPS = 12
POINTS = [(x / 10, 3 * x / 10) for x in range(-10, 11)]
SAVED = Path("checkpoints/state.json")


def save(state):
    """A rename replaces the file whole, so an interruption never leaves half of a save."""
    SAVED.parent.mkdir(exist_ok=True)
    partial = SAVED.with_suffix(".tmp")
    partial.write_text(json.dumps(state))
    partial.replace(SAVED)


def main():
    state = json.loads(SAVED.read_text()) if SAVED.exists() else {"step": 0, "weight": 0.0}
    print(f"starting at step {state['step']}")
    while state["step"] < STEPS:
        gradient = sum(2 * x * (state["weight"] * x - y) for x, y in POINTS) / len(POINTS)
        state = {"step": state["step"] + 1, "weight": state["weight"] - gradient}
        save(state)
        print(f"step {state['step']}: weight {state['weight']:.4f}")
        time.sleep(1)
    Path("model.json").write_text(json.dumps({"weight": round(state["weight"], 4)}) + "\n")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        raise SystemExit("interrupted") from None
