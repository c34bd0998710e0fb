"""Files of the models: their sources, their pinned hashes and their place in the home."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import NamedTuple

from mesh.base.errors import Damaged

INSTALL_HINT = "run: hivemesh share index semantic install"


class Pin(NamedTuple):
    """A file whose content is known."""

    path: str
    size: int
    sha256: str

    def matches(self, data: bytes) -> bool:
        """Return whether these bytes are the file."""
        return len(data) == self.size and hashlib.sha256(data).hexdigest() == self.sha256

    def read(self, path: Path) -> bytes | None:
        """Read a copy of the file; None if there is none at this path."""
        try:
            data = path.read_bytes() if path.is_file() and path.stat().st_size == self.size else b""
        except OSError:
            return None
        return data if self.matches(data) else None


class ModelFile(NamedTuple):
    """A file in a repository of the model hub, and the result of its conversion if it needs one."""

    repository: str
    revision: str
    source: Pin
    converted: Pin | None = None

    @property
    def stored(self) -> Pin:
        """The file as it is kept."""
        return self.converted or self.source._replace(path=self.source.path.rpartition("/")[2])


_MINILM = ("Xenova/all-MiniLM-L6-v2", "751bff37182d3f1213fa05d7196b954e230abad9")
FILES = {
    "tokenizer": ModelFile(
        *_MINILM, Pin("tokenizer.json", 711_661, "da0e79933b9ed51798a3ae27893d3c5fa4a201126cef75586296df9b4d2c62a0")
    ),
    "embedder": ModelFile(
        *_MINILM,
        Pin(
            "onnx/model_quantized.onnx", 22_972_370, "afdb6f1a0e45b715d0bb9b11772f032c399babd23bfc31fed1c170afc848bdb1"
        ),
    ),
    "cross_encoder": ModelFile(
        "cross-encoder/ms-marco-MiniLM-L6-v2",
        "233902d25c440f23af6f7d6e94d2946bac0bee0a",
        Pin("model.safetensors", 90_870_598, "821d1aa69520101d6e0737f78a042ae25b19e5cb9160701909d10434f4aeb0ae"),
        Pin("cross_encoder.onnx", 23_465_125, "65b85f3e9f94dd92fada98039b7fccbe3afff0019f592e5084410fd1c87857c7"),
    ),
}
"""Files by their role. Both models have the same vocabulary, and the licence Apache-2.0."""


def models_dir(index_dir: Path) -> Path:
    """Return the folder of the models, which is beside that of the indexes."""
    return index_dir.with_name(f"{index_dir.name}-models")


def stored_path(index_dir: Path, file: ModelFile) -> Path:
    """Return the path at which a file is kept."""
    return models_dir(index_dir) / file.stored.path


def is_installed(index_dir: Path) -> bool:
    """Return whether the owner has installed the models, intact or not."""
    return any(os.path.lexists(stored_path(index_dir, file)) for file in FILES.values())


def read_model(index_dir: Path, role: str) -> bytes:
    """Read an installed file, so that no library ever parses other bytes than the pinned ones.

    Raises:
        Damaged: The file is missing or has other content.
    """
    path = stored_path(index_dir, FILES[role])
    data = FILES[role].stored.read(path)
    if data is None:
        raise Damaged(f"{path} is missing or damaged", path=str(path), hint=INSTALL_HINT)
    return data
