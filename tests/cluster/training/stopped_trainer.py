"""Trains a tiny language model with the `Trainer` of transformers, which saves only on SIGTERM."""

import torch
from pace import STEPS, Pace
from transformers import GPT2Config, GPT2LMHeadModel, Trainer, TrainerCallback, TrainingArguments
from transformers.trainer_utils import get_last_checkpoint

pace = Pace()


class Report(TrainerCallback):
    def on_train_begin(self, args, state, control, **_):
        pace.begin(state.global_step)

    def on_step_end(self, args, state, control, **_):
        pace.step(state.global_step)


torch.manual_seed(0)
without_dropout = {"resid_pdrop": 0, "embd_pdrop": 0, "attn_pdrop": 0}
model = GPT2LMHeadModel(GPT2Config(vocab_size=32, n_positions=8, n_embd=8, n_layer=1, n_head=1, **without_dropout))
trainer = Trainer(
    model,
    TrainingArguments(
        "checkpoints",
        max_steps=STEPS,
        save_strategy="no",
        enable_jit_checkpoint=True,
        per_device_train_batch_size=2,
        use_cpu=True,
        report_to="none",
        disable_tqdm=True,
    ),
    train_dataset=[{"input_ids": row, "labels": row} for row in torch.randint(32, (64, 8))],
    callbacks=[Report()],
)
trainer.train(resume_from_checkpoint=get_last_checkpoint("checkpoints"))
pace.finish(trainer.state.global_step, model)
