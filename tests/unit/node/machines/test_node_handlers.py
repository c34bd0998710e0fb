"""What an agent reads of the journal and of the settings."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from node.base.journal.store import Entry
from node.base.operations.call import Call
from node.machines.node_handlers import NodeHandlers
from tests.support.fakes.bare_node import Fleet, call
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import AGENT


async def test_an_agent_gets_the_events_of_its_own_project_only(fleet: Fleet) -> None:
    async def read(since_ms: int, send: Any, *, follow: bool) -> None:
        await send([Entry(1, "task.done", {"project": project}) for project in ("shop", "secret")])

    node, pages = fleet.open(), []
    node.journal = SimpleNamespace(read=read)
    asked = Call("self.events", {"since_ms": 0}, agent=replace(AGENT, project="shop"), on_event=pages.append)
    await NodeHandlers(node, node.live).events(asked)
    assert [row["project"] for row in pages[0]["events"]] == ["shop"]


async def test_a_setting_is_read_without_the_secret_address_of_a_webhook(fleet: Fleet) -> None:
    node = fleet.open(settings='rules = ["when status=ended then=webhook:https://hooks.example/T0PSECRET"]\n')
    value = str(await NodeHandlers(node, node.live).config_get(call(key="rules")))
    assert "status=ended" in value
    assert "T0PSECRET" not in value
