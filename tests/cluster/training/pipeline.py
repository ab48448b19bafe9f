"""The three steps of a pipeline. Each step reads the directories of its inputs, and writes `out`."""

import hashlib
import json
import sys
import textwrap
from pathlib import Path

TOKENS = 32
BATCH = 4
STEPS = 3


def prepare():
    """Bytes serve as tokens, which the base model has never seen in this order."""
    text = Path(textwrap.__file__).read_bytes()
    rows = [list(text[start : start + TOKENS]) for start in range(0, (STEPS + 1) * BATCH * TOKENS, TOKENS)]
    Path("out/train.json").write_text(json.dumps(rows[BATCH:]))
    Path("out/test.json").write_text(json.dumps(rows[:BATCH]))


def train():
    import torch
    from transformers import GPT2LMHeadModel

    torch.manual_seed(0)
    model = GPT2LMHeadModel.from_pretrained("base").train()
    optimizer = torch.optim.AdamW(model.parameters(), lr=2e-4, fused=True)
    for batch in torch.tensor(json.loads(Path("data/train.json").read_text())).split(BATCH):
        model(batch, labels=batch).loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    model.save_pretrained("out")


def evaluate():
    import torch
    from transformers import GPT2LMHeadModel

    torch.set_grad_enabled(False)
    rows = torch.tensor(json.loads(Path("data/test.json").read_text()))
    losses = {name: GPT2LMHeadModel.from_pretrained(name)(rows, labels=rows).loss.item() for name in ("base", "model")}
    with Path("model/model.safetensors").open("rb") as weights:
        digest = hashlib.file_digest(weights, "sha256").hexdigest()
    Path("out/scores.json").write_text(json.dumps({"losses": losses, "sha256": digest}))


Path("out").mkdir()
{"prepare": prepare, "train": train, "evaluate": evaluate}[sys.argv[1]]()
