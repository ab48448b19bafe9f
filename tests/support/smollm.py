"""SmolLM2-135M-Instruct in the GGUF format, and `llama-server` on a fresh host."""

import json
import os
import struct
from pathlib import Path

import numpy as np

from tests.support.network import run
from tests.support.programs import program

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
FILE = "model.gguf"


def _download(name):
    os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
    from huggingface_hub import hf_hub_download

    return Path(hf_hub_download(MODEL, name))


def _tensors(path):
    """Each name of a safetensors file, with its values. A bfloat16 is the upper half of a float32."""
    with path.open("rb") as file:
        index = json.loads(file.read(*struct.unpack("<Q", file.read(8))))
        data = np.fromfile(file, "<u2")
    index.pop("__metadata__", None)
    for name, entry in index.items():
        assert entry["dtype"] == "BF16", entry
        halves = data[slice(*(offset // 2 for offset in entry["data_offsets"]))]
        yield name, np.left_shift(halves, 16, dtype="u4").view("f4").reshape(entry["shape"])


def _add_tokenizer(writer):
    import gguf

    path = _download("tokenizer.json")
    _download("tokenizer_config.json")  # `SpecialVocab` reads the chat template there
    tokenizer = json.loads(path.read_bytes())
    texts = {number: text for text, number in tokenizer["model"]["vocab"].items()}
    types = [gguf.TokenType.NORMAL] * len(texts)
    for added in tokenizer["added_tokens"]:
        types[added["id"]] = gguf.TokenType.CONTROL
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list([texts[number] for number in range(len(texts))])
    writer.add_token_types(types)
    gguf.SpecialVocab(path.parent, load_merges=True).add_to_gguf(writer)


def write_model(directory):
    """Download the model, and convert the model into `FILE` of a new directory."""
    import gguf

    directory.mkdir()
    config = json.loads(_download("config.json").read_bytes())
    heads = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    writer = gguf.GGUFWriter(directory / FILE, "llama")
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_head_count(heads["q_proj"])
    writer.add_head_count_kv(heads["k_proj"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_rope_freq_base(config["rope_theta"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    _add_tokenizer(writer)
    names = gguf.TensorNameMap(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    for name, values in _tensors(_download("model.safetensors")):
        layer = name.removesuffix(".weight")
        if count := heads.get(layer.rpartition(".")[2]):  # llama.cpp rotates adjacent rows, not the halves of a head
            pairs = [np.stack(np.split(head, 2), axis=1) for head in np.split(values, count)]
            values = np.reshape(pairs, values.shape)
        writer.add_tensor(f"{names[layer]}.weight", values.astype("f4" if values.ndim == 1 else "f2"))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def install_server(hosts, host):
    """Put conda-forge's build where isolated tasks see it. Returns the command for a model in `weights`."""
    prefix, target = Path(program("llama-server")).resolve().parents[1], hosts.root / host / "venv/llama"
    assert (prefix / "conda-meta").is_dir(), f"llama-server in {prefix} is not conda-forge's build"
    run("cp", "--archive", *["--link"] * (prefix.stat().st_dev == hosts.root.stat().st_dev), str(prefix), str(target))
    flags = f"--model weights/{FILE} --threads 1 --ctx-size 512 --parallel 1 --host 0.0.0.0 --port 8000"
    return [str(target / "bin/llama-server"), *flags.split()]
