"""The settings and phones that another machine can change."""

from __future__ import annotations

from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.config import CONFIG_MESSAGES, ConfigOrder
from node.machines.node_handlers import NodeHandlers
from node.machines.pool.settings import RemoteSettings
from tests.support.fakes.bare_node import Channel, Fleet, call, replies_to, trust
from tests.support.fakes.bare_node import fleet as fleet


def served(node: Any) -> RemoteSettings:
    node.handlers = {"config.set": NodeHandlers(node, node.live).config_set}
    return RemoteSettings(node, None)


async def test_only_a_machine_with_a_shell_changes_settings_and_only_those_of_tasks_and_guests(fleet: Fleet) -> None:
    mini, new = fleet.machine("mini"), fleet.machine("new")
    fleet.machine("bens", owner=fleet.ben)
    node = fleet.open(settings='terminals.allow = "mine"\n')
    await trust(node, mini)
    before = node.home.config_file.read_text()
    for sender, *order in (
        (new, "set", "tasks.slots", "7"),
        (mini, "set", "updates", "mine"),
        (mini, "set", "policy", "allow owner=ben"),
        (mini, "add", "policy", "allow owner=ana"),
    ):
        [outcome] = await replies_to(served(node).serve, sender, CONFIG_MESSAGES, ConfigOrder(*order))
        assert (outcome.reason, node.home.config_file.read_text()) == ("refused", before), outcome
    for order in (("set", "tasks.slots", "7"), ("add", "policy", "allow owner=ben")):
        await replies_to(served(node).serve, mini, CONFIG_MESSAGES, ConfigOrder(*order))
    assert (node.live.current.tasks_slots, len(node.live.current.policy)) == (7, 1)


async def test_a_call_for_phones_needs_a_shell_and_reaches_no_other_operation(fleet: Fleet) -> None:
    mini, new = fleet.machine("mini"), fleet.machine("new")
    node = fleet.open(settings='terminals.allow = "mine"\n')
    await trust(node, mini)
    settings, ran = served(node), []

    async def run(call: Any) -> list[str]:
        ran.append(call.operation)
        return ["a phone"]

    node.handlers = {"dashboard.phone.list": run, "invite": run}
    for sender, operation in ((mini, "invite"), (new, "dashboard.phone.list")):
        with pytest.raises(Refused):
            await settings._manage_phones(operation, Channel(sender.node, lambda _: None), {})
    assert "invite" not in ran
    answer = await settings._manage_phones("dashboard.phone.list", Channel(mini.node, lambda _: None), {})
    assert answer == {"result": {"reply": ["a phone"]}}


async def test_an_order_for_all_workers_is_refused_where_there_is_no_other_own_one(fleet: Fleet) -> None:
    fleet.machine("bens", owner=fleet.ben)
    node, order = fleet.open(), {"how": "set", "key": "tasks.slots", "value": "7"}
    with pytest.raises(Refused, match="no other workers"):
        await served(node).send(call(**order))
    assert node.home.config_file.read_text() == ""
