"""Slips that a node would pass over in silence, and that mypy must find."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[4]
SLIPS = """
from node.base import replies
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf, OperationHandler

async def same(handler: HandlerOf[replies.Task], call: Call) -> replies.Task:
    return await handler(call)

async def other(handler: HandlerOf[replies.Task], call: Call) -> replies.KilledTerminal:
    raise ValueError

async def wider(handler: OperationHandler, call: Call) -> object:
    return await handler(call)

def use(node: Node, args: replies.TaskArgs, applying: replies.ApplyArgs, status: replies.Status) -> object:
    node.wrap(replies.TASK, same)
    node.wrap(replies.TASK, other)  # slip
    node.wrap(replies.TASK, wider)  # slip
    args["timeout"] = "1m"
    args["timeuot"] = "1m"  # slip
    applying["udno"] = True  # slip
    return status["mesh"]["rols"]  # slip
"""


def test_a_misspelt_name_and_a_wrapper_of_another_shape_fail_mypy(tmp_path: Path):
    (tmp_path / "slips.py").write_text(SLIPS)
    words = [sys.executable, "-m", "mypy", "--follow-imports=silent", f"--cache-dir={tmp_path}", f"{tmp_path}/slips.py"]
    said = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    found = {int(number) for number in re.findall(r"slips\.py:(\d+): error", said)}
    assert found == {number for number, line in enumerate(SLIPS.split("\n"), 1) if line.endswith("# slip")}, said
