"""The tool ``run`` passes the gate as the same command does in a shell."""

import pytest

from tests.support.fakes.gate import Gate


@pytest.mark.parametrize("tool", ["mcp__plugin_hivemesh_hivemesh__run", "mcp__hivemesh__run"])
def test_rules_and_dangers_hold_for_a_command_on_another_machine(gate: Gate, tool: str):
    gate.set('deny command="make deploy"', 'deny path="db/**"', 'ask command="hivemesh run tower *"')
    lines = ["X='a b' make test", "make && make deploy", "cat db/dump", "git push --force origin main"]
    in_shell = [gate.verdict(line) for line in lines]
    assert in_shell == ["none", "deny", "deny", "ask"]
    assert [gate.verdict({"command": line, "on": "mini"}, tool) for line in lines] == in_shell
    assert gate.verdict({"command": "make", "on": "tower"}, tool) == "ask"


def test_the_check_of_a_submitted_task_is_a_command_too(gate: Gate):
    gate.set(
        'deny command="make deploy"', 'allow command="hivemesh *"', 'allow command="sh *"', 'allow command="make*"'
    )
    lines = ["make", "make && make deploy", "git push --force origin main"]
    verdicts = [gate.verdict({"prompt": "x", "verify": line}, "mcp__hivemesh__submit_task") for line in lines]
    assert verdicts == ["none", "deny", "ask"]
