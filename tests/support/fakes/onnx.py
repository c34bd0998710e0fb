"""Marks the tests that need ONNX Runtime, which the extra ``dev`` leaves out on a Python for which it has no build."""

import sys
from importlib.util import find_spec

import pytest

needs_onnx = pytest.mark.skipif(
    sys.version_info >= (3, 15) and not find_spec("onnxruntime"), reason="onnxruntime has no build for this Python"
)
