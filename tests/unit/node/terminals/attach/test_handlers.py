"""Tests of the viewer's own decision about the clipboard."""

from __future__ import annotations

from dataclasses import replace

from node.terminals.attach.handlers import may_copy
from node.terminals.panes import outside_terminal
from tests.unit.node.inbox.test_check_answer import member


def test_only_an_own_member_may_copy_and_not_from_a_sandbox() -> None:
    me, mini = member(b"a" * 16), member(b"b" * 16)
    terminal = outside_terminal(mini.node, "claude", "session", "shop")
    assert (may_copy(terminal, mini, me), may_copy(terminal, me, me)) == (True, True)
    assert not may_copy(replace(terminal, sandboxed=True), mini, me)
    for other in (None, replace(mini, mine=False), replace(mini, roles=frozenset({"worker"}))):
        assert not may_copy(terminal, other, me)
