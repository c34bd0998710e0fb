"""Conversion of the cross-encoder's weights from safetensors to an ONNX graph with 8-bit weights.

The graph is BERT with a classification head, for one sequence without padding. Equal input gives equal bytes on every
machine, so the result has a pinned hash too. The numbers of the fields are those of ``onnx.proto``.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

_HEADS = 12
_EPSILON = 1e-12
_MATRIX_STEPS = 63
"""Largest weight of a matrix. With 127, the 16-bit sums of processors that have AVX2 without VNNI would saturate."""
_TYPES = {"float32": 1, "int8": 3, "int64": 7}
_FUSED = ("DynamicQuantizeMatMul", "MultiHeadAttention", "SkipLayerNormalization", "Gelu")
_FUSED_DOMAIN = "com.microsoft"


def to_onnx(safetensors: bytes) -> bytes:
    """Convert a file whose hash was checked."""
    graph = _Graph(_tensors(safetensors))
    first = graph.node("Gather", graph.encoder(), graph.constant(np.array(0, np.int64)), axis=1)
    pooled = graph.node("Tanh", graph.exact_linear(first, "pooler.dense"))
    return graph.model(graph.exact_linear(pooled, "classifier"))


def _tensors(data: bytes) -> dict[str, NDArray[np.float32]]:
    start = 8 + int.from_bytes(data[:8], "little")
    body = memoryview(data)[start:]
    return {
        name.removeprefix("bert."): np.frombuffer(body[slice(*entry["data_offsets"])], "<f4").reshape(entry["shape"])
        for name, entry in json.loads(data[8:start]).items()
        if entry.get("dtype") == "F32"
    }


def _quantized(matrix: NDArray[np.float32], steps: int) -> tuple[NDArray[np.int8], NDArray[np.float32]]:
    """Round each row to integers, and return them with the factor of each row."""
    scales = np.abs(matrix).max(axis=1, keepdims=True) / np.float32(steps)
    return np.rint(matrix / scales).astype(np.int8), scales.astype(np.float32)


class _Graph:
    """An ONNX graph under construction; a method that adds to it returns the name of its result."""

    def __init__(self, weights: Mapping[str, NDArray[np.float32]]) -> None:
        self._weights = weights
        self._fields: list[bytes] = []

    def encoder(self) -> str:
        words = self.node("Add", self._lookup("input_ids", "word"), self._lookup("token_type_ids", "token_type"))
        state = self._add_and_normalize(words, self._lookup("position_ids", "position"), "embeddings")
        for number in range(sum(name.endswith("query.bias") for name in self._weights)):
            layer = f"encoder.layer.{number}"
            parts = [self._linear(state, f"{layer}.attention.self.{part}") for part in ("query", "key", "value")]
            attended = self._linear(
                self.node("MultiHeadAttention", *parts, num_heads=_HEADS), f"{layer}.attention.output.dense"
            )
            state = self._add_and_normalize(attended, state, f"{layer}.attention.output")
            wide = self.node("Gelu", self._linear(state, f"{layer}.intermediate.dense"))
            state = self._add_and_normalize(self._linear(wide, f"{layer}.output.dense"), state, f"{layer}.output")
        return state

    def exact_linear(self, value: str, name: str) -> str:
        return self.node("Gemm", value, *self._parameters(name), transB=1)

    def _linear(self, value: str, name: str) -> str:
        matrix, scales = _quantized(self._weights[f"{name}.weight"], _MATRIX_STEPS)
        bias = self.constant(self._weights[f"{name}.bias"])
        return self.node(
            "DynamicQuantizeMatMul", value, self.constant(matrix.T), self.constant(scales.ravel()), "", bias
        )

    def _lookup(self, ids: str, table: str) -> str:
        parts = _quantized(self._weights[f"embeddings.{table}_embeddings.weight"], 127)
        rows, scales = (self.node("Gather", self.constant(part), ids) for part in parts)
        return self.node("Mul", self.node("Cast", rows, to=_TYPES["float32"]), scales)

    def _add_and_normalize(self, value: str, skipped: str, name: str) -> str:
        return self.node(
            "SkipLayerNormalization", value, skipped, *self._parameters(f"{name}.LayerNorm"), epsilon=_EPSILON
        )

    def _parameters(self, name: str) -> list[str]:
        return [self.constant(self._weights[f"{name}.{part}"]) for part in ("weight", "bias")]

    def constant(self, array: NDArray[Any]) -> str:
        name = f"v{len(self._fields)}"
        tensor = (
            _field(1, *array.shape) + _field(2, _TYPES[array.dtype.name]) + _field(8, name) + _field(9, array.tobytes())
        )
        self._fields.append(_field(5, tensor))
        return name

    def node(self, operator: str, *inputs: str, **attributes: float) -> str:
        name, domain = f"v{len(self._fields)}", _FUSED_DOMAIN if operator in _FUSED else ""
        settings = (_attribute(key, value) for key, value in attributes.items())
        self._fields.append(
            _field(
                1, _field(1, *inputs) + _field(2, name) + _field(4, operator) + _field(5, *settings) + _field(7, domain)
            )
        )
        return name

    def model(self, output: str) -> bytes:
        inputs = (_declaration(name, "int64") for name in ("input_ids", "token_type_ids", "position_ids"))
        graph = b"".join(
            [*self._fields, _field(2, "bert"), _field(11, *inputs), _field(12, _declaration(output, "float32"))]
        )
        operator_sets = (_field(1, domain) + _field(2, version) for domain, version in (("", 17), (_FUSED_DOMAIN, 1)))
        return _field(1, 8) + _field(7, graph) + _field(8, *operator_sets)


def _attribute(name: str, value: float) -> bytes:
    place, kind = (3, 2) if isinstance(value, int) else (2, 1)
    return _field(1, name) + _field(place, value) + _field(20, kind)


def _declaration(name: str, element: str) -> bytes:
    return _field(1, name) + _field(2, _field(1, _field(1, _TYPES[element])))


def _field(number: int, *values: float | str | bytes) -> bytes:
    """Encode a field of a Protocol Buffers message, once for each value."""
    parts = []
    for value in values:
        if isinstance(value, int):
            parts += [_varint(number << 3), _varint(value)]
        elif isinstance(value, float):
            parts += [_varint(number << 3 | 5), struct.pack("<f", value)]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [_varint(number << 3 | 2), _varint(len(data)), data]
    return b"".join(parts)


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)
