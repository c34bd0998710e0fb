"""The check for syncs on the event loop is in force in a node that is a process."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.support.fakes.commands import PYTHONPATH

NODE_THAT_SYNCS = """
import os, sys
from node import app
from node.base.system.disk import sync_path
from node.cli.entry import main

async def serve(*_):
    sync_path(".")
    os.kill(os.getpid(), 15)

app.run_control = serve
sys.exit(main())
"""


def test_a_sync_while_a_node_serves_is_in_its_log(tmp_path: Path):
    words = ["--home", tmp_path / "home", "up", "--listen", "127.0.0.1:0", "--no-discovery", "--api", "off"]
    environ = os.environ | {"PYTHONPATH": PYTHONPATH}
    subprocess.run([sys.executable, "-c", NODE_THAT_SYNCS, *words], env=environ, cwd=tmp_path, timeout=300, check=True)
    log = "".join(path.read_text() for path in tmp_path.glob("home/log/*"))
    assert log.count('"critical"') == log.count("serve > disk.py:sync_path") == 1
