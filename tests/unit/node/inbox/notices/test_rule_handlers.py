"""The rules that an agent may add."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.inbox.notices.rule_handlers import RuleHandlers, own_lines
from tests.fakes.inbox_machine import Laptop

DENY, ALLOW = "deny tool=WebFetch", "allow tool=WebSearch"


async def test_an_agent_adds_only_caution_and_applies_no_other_edit(laptop: Laptop) -> None:
    async def edit(change: Callable[[], None]) -> None:
        change()

    async def add(line: str, *more: str) -> None:
        agent = CallingAgent(ProcessKey(7, 7))
        await handlers.add(Call("rules.add", {"line": line, "more": list(more)}, agent=agent))

    folder = str(laptop.project.parent)
    home = Home(folder, folder, folder, one_folder=True)
    current = SimpleNamespace(rules=(), rules_in_force=())
    live: Any = SimpleNamespace(current=current, edit=edit, on_reload=id, on_rules=id)
    notices: Any = SimpleNamespace(use=id)
    handlers = RuleHandlers(home, live, laptop.journal, notices)
    with pytest.raises(Refused, match="only deny and ask"):
        await add(ALLOW)
    await add(DENY, ALLOW)
    assert own_lines(home) == [DENY]
    home.config_file.write_text(f'rules = ["{ALLOW}"]\n')
    with pytest.raises(Refused, match="not applied yet"):
        await add(DENY)
    assert own_lines(home) == [ALLOW]
