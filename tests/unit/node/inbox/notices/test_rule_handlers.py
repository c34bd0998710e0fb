"""The rules that an agent may add, and what the journal keeps of a rule."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import Home, find_home
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.inbox.notices.rule_handlers import RuleHandlers, own_lines
from tests.support.fakes.gate import Gate
from tests.support.fakes.inbox_machine import SECRET, Laptop

DENY, ALLOW = "deny tool=WebFetch", "allow tool=WebSearch"


async def test_an_agent_adds_only_caution_and_applies_no_other_edit(laptop: Laptop) -> None:
    async def edit(change: Callable[[], None]) -> None:
        change()

    async def add(line: str, *more: str) -> None:
        agent = CallingAgent(ProcessKey(7, 7))
        await handlers.add(Call("rule.add", {"line": line, "more": list(more)}, agent=agent))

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


def handlers_of(laptop: Laptop, home: Home) -> RuleHandlers:
    """Make handlers whose settings are read again after each edit."""
    listeners: list[Callable[[], None]] = []

    async def edit(change: Callable[[], None]) -> None:
        change()
        live.current.rules = own_lines(home)
        for listener in listeners:
            listener()

    current = SimpleNamespace(rules=(), rules_in_force=())
    live: Any = SimpleNamespace(current=current, edit=edit, on_reload=listeners.append, on_rules=id)
    notices: Any = SimpleNamespace(use=id)
    return RuleHandlers(home, live, laptop.journal, notices)


def journalled(laptop: Laptop, event: str) -> list[object]:
    return [row.fields["rule"] for row in laptop.journal.latest(event)]


async def test_only_the_file_has_the_address_of_a_webhook(laptop: Laptop) -> None:
    home = find_home(str(laptop.project.parent), {})
    handlers, shown = handlers_of(laptop, home), "when status=needs_you then=webhook:***"
    line = shown.replace("***", f"https://example.test/{SECRET}")
    added: Any = await handlers.add(Call("rule.add", {"line": line}))
    assert (added["rule"], own_lines(home)) == (shown, [line])
    await handlers.remove(Call("rule.remove", {"line": line}))
    assert journalled(laptop, "rule.added") == journalled(laptop, "rule.removed") == [shown]


async def test_the_end_of_a_repositorys_line_is_journalled_without_its_address(laptop: Laptop, tmp_path: Path) -> None:
    gate, shown = Gate(tmp_path), 'deny command="notify then=webhook:*** now"'
    line = shown.replace("***", f"https://example.test/{SECRET}")
    rules = gate.write(line)
    gate.check("ls")
    rules.unlink()
    handlers = handlers_of(laptop, find_home(str(gate.data), {}))
    await handlers.remove(Call("rule.remove", {"line": line, "folder": str(gate.shop)}))
    assert journalled(laptop, "rule.removed") == [shown]
