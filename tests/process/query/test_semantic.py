"""``query semantic`` before any model is installed."""

import json
import os
import socket
import subprocess
import sys

import pytest

from tests.support.fakes.onnx import needs_onnx
from tests.support.fakes.query_server import ROOT

DOCS = {
    "care.md": "# Descaling\n\nVinegar removes limescale and mineral buildup from the heating element.\n",
    "refunds.md": "# Refunds\n\nReturn the product within thirty days, and we refund the full purchase price.\n",
    "use.md": "# Boiling\n\nPress the lever to boil water, or call `boil_fast`.\n",
    "ja.md": "# 保温\n\nお湯を保温するにはボタンを押します。\n",
    "CHANGELOG.md": "# 1.2.3\n\nA quieter whistle.\n\n# 1.3.2\n\nA louder whistle.\n",
}


def query(home, *words, code=0, given="", **environ):
    environ = {**os.environ, "HOME": str(home), "HIVEMESH_HOME": str(home), **environ}
    done = subprocess.run(
        [sys.executable, "-m", "node", "share", "index", *words],
        input=given,
        capture_output=True,
        text=True,
        cwd=ROOT,
        env=environ,
    )
    assert done.returncode == code, done.stdout + done.stderr
    return done


@needs_onnx
def test_install_names_source_and_size_and_connects_only_after_a_yes(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as hub:
        url = f"http://127.0.0.1:{hub.getsockname()[1]}"
        said = query(tmp_path, "semantic", "install", code=5, HF_ENDPOINT=url, no_proxy="*").stderr
        assert f"115MB from {url}" in said
        assert "--yes" in said
        hub.setblocking(False)
        with pytest.raises(BlockingIOError):
            hub.accept()
    assert json.loads(query(tmp_path, "semantic", "status", "--json").stdout)["state"] == "off"
    assert not list(tmp_path.iterdir())


def test_without_models_no_library_is_loaded(tmp_path):
    said = query(tmp_path, "ask", "kettle", "boil water", code=2, PYTHONPROFILEIMPORTTIME="1", PYTHONPATH="").stderr
    assert "query.semantic.extra" in said
    assert not any(f" {name}." in said for name in ("numpy", "onnxruntime", "tokenizers"))
