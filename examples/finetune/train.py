"""Fine-tune a small encoder to tell praise from complaints. The script resumes from its last checkpoint.

orch run -memory 4GiB -checkpoint checkpoints -output model train.py
"""

import argparse
import itertools

from transformers import (
    AutoModelForSequenceClassification,
    AutoTokenizer,
    DataCollatorWithPadding,
    Trainer,
    TrainingArguments,
)
from transformers.trainer_utils import get_last_checkpoint

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
THINGS = ["film", "meal", "hotel", "book", "concert", "trip", "phone", "game"]
WORDS = {0: ["awful", "boring", "terrible", "disappointing"], 1: ["great", "wonderful", "excellent", "delightful"]}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--steps", type=int, default=200)
    steps = parser.parse_args().steps

    tokenizer = AutoTokenizer.from_pretrained(MODEL)
    dataset = [
        {**tokenizer(f"The {thing} was {word}."), "label": label}
        for thing, (label, words) in itertools.product(THINGS, WORDS.items())
        for word in words
    ]
    arguments = TrainingArguments(
        output_dir="checkpoints",
        max_steps=steps,
        logging_steps=5,
        save_steps=500,
        save_total_limit=1,
        enable_jit_checkpoint=True,  # save on SIGTERM
        dataloader_num_workers=2,
        dataloader_persistent_workers=True,
        report_to="none",
    )
    trainer = Trainer(
        model=AutoModelForSequenceClassification.from_pretrained(MODEL, num_labels=2),
        args=arguments,
        train_dataset=dataset,
        data_collator=DataCollatorWithPadding(tokenizer),
        processing_class=tokenizer,
    )
    checkpoint = get_last_checkpoint("checkpoints")
    print("resuming from", checkpoint)
    trainer.train(resume_from_checkpoint=checkpoint)
    print("stopped at step", trainer.state.global_step)
    if trainer.state.global_step == steps:
        trainer.save_model("model")


if __name__ == "__main__":
    main()
