"""Inference with the embedding model and the cross-encoder, in the calling thread.

Each text runs alone. A quantized model scales its values by the largest of a batch, so in a batch the vector of a text
would depend on its neighbours, and an updated index would differ from a new one.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from mesh.base.errors import OurFault
from mesh.base.printable import one_line
from query.semantic.libraries import import_libraries
from query.semantic.model_files import read_model

PASSAGE_TOKENS_MAX = 126
"""Tokens of a passage that a model reads; the rest is ignored."""
QUESTION_TOKENS_MAX = 48
"""Tokens of a question that the cross-encoder reads; the rest is ignored."""

_START, _END = 101, 102


class Models:
    """The loaded models; they open no further file, and several threads may use them.

    Args:
        index_dir: Folder of the index files.
        embed_only: Leave out the cross-encoder.

    Raises:
        OurFault, Damaged: A library or a file cannot be loaded.
    """

    def __init__(self, index_dir: Path, *, embed_only: bool = False) -> None:
        self._numpy, runtime, tokenizers = import_libraries()
        described = json.loads(read_model(index_dir, "tokenizer")) | {"padding": None, "truncation": None}
        options = runtime.SessionOptions()
        options.intra_op_num_threads = options.inter_op_num_threads = 1
        options.enable_mem_pattern = False
        # The runtime's errors have no base class of their own.
        errors = [
            one
            for one in vars(runtime.capi.onnxruntime_pybind11_state).values()
            if isinstance(one, type) and issubclass(one, Exception)
        ]
        self._errors: tuple[type[Exception], ...] = (*errors, RuntimeError, ValueError, MemoryError)
        try:
            tokenizer = tokenizers.Tokenizer.from_str(json.dumps(described))
            self._tokenizer = tokenizer.compile() if hasattr(tokenizer, "compile") else tokenizer
            self._sessions = {
                role: runtime.InferenceSession(
                    read_model(index_dir, role), options, ["CPUExecutionProvider"], enable_fallback=0
                )
                for role in (["embedder"] if embed_only else ["embedder", "cross_encoder"])
            }
        except self._errors as error:
            raise _failure(error) from None
        for session in self._sessions.values():
            # A session keeps the file's bytes only to fall back to another device.
            session._model_bytes = None

    def embed(self, text: str) -> bytes:
        """Compute the vector of a text as signed bytes, of which only the direction counts; raises OurFault."""
        mean = self._run("embedder", self._tokens(text, PASSAGE_TOKENS_MAX), []).mean(axis=0)
        return bytes((mean * (127 / abs(mean).max())).round().astype("int8").tobytes())

    def relevance(self, question: str, passage: str) -> float:
        """Compute the log-odds that a passage answers a question; raises OurFault."""
        return float(
            self._run(
                "cross_encoder", self._tokens(question, QUESTION_TOKENS_MAX), self._tokens(passage, PASSAGE_TOKENS_MAX)
            )[0]
        )

    def _tokens(self, text: str, count_max: int) -> list[int]:
        return [*self._tokenizer.encode(text, add_special_tokens=False).ids[:count_max], _END]

    def _run(self, role: str, first: list[int], second: list[int]) -> Any:
        ids, session = [_START, *first, *second], self._sessions[role]
        values = {
            "input_ids": ids,
            "token_type_ids": [0] * (1 + len(first)) + [1] * len(second),
            "attention_mask": [1] * len(ids),
            "position_ids": range(len(ids)),
        }
        try:
            return session.run(
                None, {one.name: self._numpy.array([values[one.name]], "int64") for one in session.get_inputs()}
            )[0][0]
        except self._errors as error:
            raise _failure(error) from None


def _failure(error: Exception) -> OurFault:
    return OurFault(
        f"a model cannot run ({one_line(str(error), 200)})",
        hint="check the free memory, and upgrade onnxruntime and tokenizers",
    )
