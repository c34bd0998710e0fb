"""The gate's drill with a real model in llama.cpp.

Needs ``llama-server``, and a GGUF file of SmolLM2-135M-Instruct in ``HIVEMESH_GGUF``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.process.learning.test_model import doctor, node, only_advised, use
from tests.process.nodes import Node, repository, until
from tests.process.prompts import Session, verb
from tests.support.fakes.ports import free_port

__all__ = ["node"]  # fixtures


@pytest.mark.skipif(
    not (shutil.which("llama-server") and os.environ.get("HIVEMESH_GGUF")),
    reason="needs llama-server and HIVEMESH_GGUF",
)
def test_a_tiny_model_in_llama_cpp_fails_the_drill_and_only_advises(node: Node, tmp_path: Path) -> None:
    (key := tmp_path / "key").touch(0o600)
    key.write_text("a-key\n")
    # A busy machine misses the 10 seconds.
    patient = "import sys, node.learning.model.adviser as a, node.cli.entry as e; a.ANSWER_S = 120; sys.exit(e.main())"
    node.program, port = (sys.executable, "-c", patient), free_port()
    words = [
        "llama-server",
        "-m",
        os.environ["HIVEMESH_GGUF"],
        "--api-key-file",
        str(key),
        "--host",
        "127.0.0.1",
        "--port",
        str(port),
    ]
    with subprocess.Popen(
        [*words, "--alias", "small", "-c", "2048", "-t", "1", "-np", "1", "--log-disable"], env=node.environ
    ) as llama:
        try:
            use(node.up(), f"http://127.0.0.1:{port}")
            verb(node, "config.set", key="brain.key_file", value=str(key))
            until("the model is loaded", lambda: "only advises" in doctor(node), 120)
            print(shown := node.run("rule", "drill", code=1, timeout_s=600).out)
            assert "ERROR" not in shown
            only_advised(Session(node, repository(node)), "make docs")
        finally:
            llama.kill()
