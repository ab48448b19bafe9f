"""Fine-tunes the model in `base/` with the `Trainer` of transformers, as `tests/support/interruptions.py` describes."""

import sys
import threading

import torch
from transformers import AutoModelForCausalLM, Trainer, TrainerCallback, TrainingArguments
from transformers.trainer_utils import get_last_checkpoint


class Pause(TrainerCallback):
    def on_train_begin(self, args, state, control, **_):
        self.first_step = state.global_step
        print("starts at", state.global_step, flush=True)

    def on_step_end(self, args, state, control, **_):
        if "--pause" in sys.argv and state.global_step == self.first_step + 3:
            print("pauses at", state.global_step, flush=True)
            threading.Event().wait()


tokens = torch.randint(50_000, (16, 8), generator=torch.Generator().manual_seed(0))
trainer = Trainer(
    AutoModelForCausalLM.from_pretrained("base"),
    TrainingArguments(
        "checkpoints",
        max_steps=8,
        save_steps=2,
        save_total_limit=1,
        per_device_train_batch_size=1,
        use_cpu=True,
        report_to="none",
        disable_tqdm=True,
    ),
    train_dataset=[{"input_ids": row, "labels": row} for row in tokens],
    callbacks=[Pause()],
)
trainer.train(resume_from_checkpoint=get_last_checkpoint("checkpoints"))
trainer.save_model("out")
