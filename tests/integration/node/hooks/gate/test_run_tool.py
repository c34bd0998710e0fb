"""The tool ``run`` passes the gate as the same command does in a shell."""

import pytest

from tests.fakes.gate import Gate


@pytest.mark.parametrize("tool", ["mcp__plugin_hivemesh_hivemesh__run", "mcp__hivemesh__run"])
def test_rules_and_dangers_hold_for_a_command_on_another_machine(gate: Gate, tool: str):
    gate.set('deny command="make deploy"', 'deny path="db/**"', 'ask command="hivemesh run tower *"')
    lines = ["X='a b' make test", "make && make deploy", "cat db/dump", "git push --force origin main"]
    in_shell = [gate.verdict(line) for line in lines]
    assert in_shell == ["none", "deny", "deny", "ask"]
    assert [gate.verdict({"command": line, "on": "mini"}, tool) for line in lines] == in_shell
    assert gate.verdict({"command": "make", "on": "tower"}, tool) == "ask"
