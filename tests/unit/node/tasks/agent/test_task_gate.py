"""The parts of the gate that a task gets; ``tests/process/tasks/test_agents.py`` runs them before the real agents."""

import subprocess
import sys

from node.tasks.agent import task_gate


def test_a_task_gets_no_when_line_and_only_a_trusted_one_gets_allow_lines():
    lines = [
        "deny command=a",
        "ask command=b",
        "allow command=c",
        "when status=needs_you then=ntfy:https://example.invalid/secret",
    ]
    assert task_gate.task_lines(lines, trusted=True) == lines[:3]
    assert task_gate.task_lines(lines, trusted=False) == lines[:2]


def test_every_module_of_the_hook_loads_without_the_installation(tmp_path):
    (tmp_path / "modules").write_bytes(task_gate.hook_modules())
    (tmp_path / "start.py").write_text(
        task_gate.hook_start("TaskHook", "[]").rpartition("TaskHook(")[0] + "for name in modules: __import__(name)"
    )
    subprocess.run([sys.executable, "-I", "-S", tmp_path / "start.py"], check=True)
