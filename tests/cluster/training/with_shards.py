"""Fine-tunes the model in `base/` on several ranks, as `tests/support/interruptions.py` describes.

With `torch.distributed.checkpoint`, each rank saves a share of the tensors, and loads the shares of all ranks.
"""

import os
import shutil
import sys
import threading
from pathlib import Path

import torch
from torch import distributed
from torch.distributed import checkpoint
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from transformers import AutoModelForCausalLM

rank = int(os.environ["RANK"])
distributed.init_process_group("gloo", os.getenv("INIT_METHOD"), rank=rank, world_size=int(os.environ["WORLD_SIZE"]))
model = torch.nn.parallel.DistributedDataParallel(AutoModelForCausalLM.from_pretrained("base").train())
optimizer = torch.optim.AdamW(model.parameters(), lr=5e-5, fused=True)


def training_state():
    weights, moments = get_state_dict(model, optimizer)
    return {"weights": weights, "moments": moments}


first_step = max((int(path.name.removeprefix("checkpoint-")) for path in Path("checkpoints").iterdir()), default=0)
if first_step:
    state = training_state()
    checkpoint.load(state, checkpoint_id=f"checkpoints/checkpoint-{first_step}")
    set_state_dict(model, optimizer, model_state_dict=state["weights"], optim_state_dict=state["moments"])
print("starts at", first_step, flush=True)

for step in range(first_step + 1, 9):
    torch.manual_seed(100 * step + rank)
    tokens = torch.randint(50_000, (1, 8))
    model(tokens, labels=tokens).loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    if step % 2 == 0:
        checkpoint.save(training_state(), checkpoint_id=f"checkpoints/checkpoint-{step}")
        shutil.rmtree(f"checkpoints/checkpoint-{step - 2}", ignore_errors=True)
    if "--pause" in sys.argv and step == first_step + 3:
        print("pauses at", step, flush=True)
        threading.Event().wait()

distributed.barrier()
distributed.destroy_process_group()
if rank == 0:
    model.module.save_pretrained("out")
