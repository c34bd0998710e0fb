"""In a whole node, a limit reaches everything that it must hold."""

from __future__ import annotations

from dataclasses import replace

from mesh.base.names import NodeId, TaskId
from node.base.agents.catalog import GATE
from node.base.agents.pricing import ModelTotal
from node.base.features import Node
from node.base.messages.agents import AgentSpec
from node.base.operations.call import Call
from node.base.storage.checksummed import read_object
from node.hooks.event import HookEvent
from node.hooks.feature import HOOKS
from node.hooks.gate.compiled import compile_rules, read_compiled
from node.hooks.gate.pauses import EVERY_SESSION
from node.hooks.gate.pauses import PAUSES as PAUSES_FILE
from node.hooks.protocol import COUNT
from node.limits.checkpoints.feature import CHECKPOINTS
from node.limits.feature import PAUSES
from node.limits.pauses import store_brakes
from node.limits.spend.feature import SPEND
from node.sessions.feature import SAY
from node.tasks.feature import TASKS
from node.tasks.state.task import WORKED, Key, Task
from tests.support.fakes.desk import SPEC
from tests.support.fakes.plain_node import open_plain_node

LINE = "limit usd=1 per=day then=pause"


async def set_rule(node: Node, line: str) -> None:
    file = node.home.config_file
    await node.live.edit(lambda: file.write_text(f'rules = ["{line}"]\n{file.read_text()}'))


def agents_task(node: Node, requester: NodeId, state: str) -> Task:
    spec = replace(SPEC, argv=(), project="shop", agent=AgentSpec("claude", "go"))
    return Task(Key(WORKED, requester, TaskId(b"t" * 16), 1), node.replica.me.node, spec, state, 1)


async def test_a_new_limit_holds_calls_tasks_and_restarts_and_no_stranger_learns_it(tmp_path, monkeypatch):
    monkeypatch.setattr("node.limits.budgets.service.FIRST_COUNT_S", 0)
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        node = inside.node
        used = [ModelTotal("claude-sonnet-4-5", 1, 1, 0, 0, 0)]
        await node.get(SPEND).ledger.book_task("earlier", 1, "shop", node.replica.now_ms(), used, 2_000_000)
        await set_rule(node, LINE)

        def waits(requester: NodeId) -> list[str]:
            task = agents_task(node, requester, "accepted")
            return [wait.detail for brake in node.get(TASKS).context.brakes.at_start if (wait := brake(task))]

        assert waits(node.replica.me.node) == [f"a limit is reached: {LINE}"]
        assert waits(NodeId(b"s" * 16)) == ["a limit is reached"]
        event = HookEvent("claude", COUNT, "ana", 0, tool_input={"lines": [LINE], "project": "shop"})
        assert (await node.get(HOOKS)._responders[COUNT](event)).verdict == "deny"
        assert node.get(SAY).delivery.veto("claude", "ana"), "a cleared session would have a new count"
        assert any(veto("claude", "ana") for veto in node.get(CHECKPOINTS).vetoes)


async def test_a_new_rule_and_a_pause_reach_a_running_task_and_only_a_removed_line_ends_its_pause(
    tmp_path, monkeypatch
):
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        node, context, pauses = inside.node, inside.node.get(TASKS).context, inside.node.get(PAUSES)
        task = agents_task(node, context.me, "running")
        (gate := context.folder_of(task.key) / "home" / GATE / "gate").mkdir(parents=True)
        store_brakes(str(gate), "rules.json", compile_rules([]), durable=False)
        await context.store.put(task)
        await pauses.pause("claude", task.text_id, "person", "")
        assert list(read_object(f"{gate}/{PAUSES_FILE}")[EVERY_SESSION]) == ["person"]
        await pauses.pause("claude", task.text_id, "rule:removed", "")
        await set_rule(node, "deny command=deploy")
        assert "deploy" in str(read_compiled(str(gate))["rules"])
        assert list(pauses.of("claude", task.text_id)) == ["person"]


async def test_a_hold_keeps_a_session_from_its_restart(tmp_path, monkeypatch):
    async with open_plain_node(tmp_path, monkeypatch) as inside:
        node = inside.node

        def is_vetoed() -> bool:
            return any(veto("claude", "ana") for veto in node.get(CHECKPOINTS).vetoes)

        assert not is_vetoed()
        await node.handlers["hold.on"](Call("hold.on", {"here": True}))
        assert is_vetoed()
