"""Trains a tiny network with Lightning, which saves only at the exception that it raises after SIGTERM."""

from pathlib import Path

import lightning
import torch
from lightning.pytorch.callbacks import OnExceptionCheckpoint
from pace import STEPS, Pace
from torch.utils.data import DataLoader

pace = Pace()
torch.manual_seed(0)
POINTS = torch.randn(STEPS, 4, 8)


class Regression(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.network = torch.nn.Linear(8, 1)

    def training_step(self, _):
        points = POINTS[self.global_step]  # Lightning does not restore a loader's position
        return torch.nn.functional.mse_loss(self.network(points), points.sum(1, keepdim=True))

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters())

    def on_train_start(self):
        pace.begin(self.global_step)

    def on_train_batch_end(self, *_):
        pace.step(self.global_step)


model = Regression()
saver = OnExceptionCheckpoint("checkpoints")
trainer = lightning.Trainer(
    accelerator="cpu",
    max_steps=STEPS,
    callbacks=[saver],
    logger=False,
    enable_progress_bar=False,
    enable_model_summary=False,
)
loader = DataLoader(range(2 * STEPS), num_workers=1, multiprocessing_context="fork")
trainer.fit(model, loader, ckpt_path=saver.ckpt_path if Path(saver.ckpt_path).exists() else None)
pace.finish(trainer.global_step, model)
