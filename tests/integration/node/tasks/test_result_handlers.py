"""Advice of ``apply`` when a task's changes do not fit."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused, Usage
from node.base.messages.agents import AgentSpec
from node.base.operations.call import Call
from node.cli.tui.task_actions import applied_text
from node.tasks.result_handlers import apply_change, show_change
from node.tasks.state.task import Task
from tests.fakes.trees import ENVIRON, git, write
from tests.integration.node.tasks.requester.test_import_result import Pair, pair


async def continued(p: Pair, before: Task | None, script: str) -> Task:
    """Run a task on the tree as an earlier one left it, and record it as the next turn of that conversation."""
    over = await p.run(script)
    spec = dataclasses.replace(
        over.spec, agent=AgentSpec("claude", "go on", continues=before.key.task if before else None)
    )
    turn = dataclasses.replace(over, spec=spec)
    store = p.asks.context.store
    await store.forget([turn.key])
    await store.put(turn)
    return turn


async def test_a_later_turn_names_the_earlier_ones_in_order(tmp_path: Path):
    async with pair(tmp_path) as p:
        first = await continued(p, None, "echo 1 > one")
        write(p.shop, {"one": "1\n"})
        second = await continued(p, first, "echo 2 > two")
        write(p.shop, {"two": "2\n"})
        third = await continued(p, second, "echo 3 > three")
        git(p.shop, "clean", "-qfd")
        with pytest.raises(Refused, match="continued 2 others whose changes are not applied here") as refused:
            await apply_change(p.asks, Call("apply", {}), third)
        assert refused.value.reason == "needs_yes"
        assert refused.value.hint == (
            f"first: hivemesh apply {first.text_id[:12]}; hivemesh apply {second.text_id[:12]}; "
            "to apply only this one: add --yes"
        )
        for turn in (first, second, third):
            await apply_change(p.asks, Call("apply", {}), turn)
        assert git(p.shop, "status", "--porcelain").split() == ["??", "one", "??", "three", "??", "two"]


async def test_a_branch_that_builds_on_an_earlier_turn_names_it(tmp_path: Path):
    async with pair(tmp_path) as p:
        first = await continued(p, None, "echo 1 > one")
        write(p.shop, {"one": "1\n"})
        second = await continued(p, first, "echo 2 >> one")
        with pytest.raises(Refused, match="no branch was created") as refused:
            await apply_change(p.asks, Call("apply", {"branch": "more"}), second)
        assert refused.value.hint.endswith(f"it continued: hivemesh apply {first.text_id[:12]}")


async def test_a_turn_that_is_applied_alone_names_what_is_missing(tmp_path: Path):
    async with pair(tmp_path) as p:

        async def apply(turn: Task, **args: object) -> Any:
            return await apply_change(p.asks, Call("apply", {"yes": True, **args}), turn)

        first = await continued(p, None, "echo 1 > one")
        write(p.shop, {"one": "1\n"})
        second = await continued(p, first, "echo 2 > two")
        write(p.shop, {"two": "2\n"})
        third = await continued(p, second, "echo 3 > three")
        assert (await apply(third))["earlier"] == [], "the tree has their changes, though not by apply"
        await apply(third, undo=True)
        git(p.shop, "clean", "-qfd")
        assert (await apply(third, branch="all"))["earlier"] == [first.text_id, second.text_id]
        found = await apply(third)
        assert found["earlier"] == [first.text_id, second.text_id]
        assert f"not applied: {first.text_id[:12]}, {second.text_id[:12]}" in applied_text(found)
        assert [(await apply(turn))["earlier"] for turn in (second, first)] == [[first.text_id], []]
        assert git(p.shop, "status", "--porcelain").split() == ["??", "one", "??", "three", "??", "two"]
        assert [(await apply(turn, undo=True))["earlier"] for turn in (first, third, second)] == [[], [], []]
        assert git(p.shop, "status", "--porcelain") == ""


async def test_a_conflict_comes_with_the_command_that_resolves_it(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("echo theirs > a.txt")
        write(p.shop, {"a.txt": "mine\n"})
        with pytest.raises(Refused) as refused:
            await apply_change(p.asks, Call("apply", {}), over)
        assert refused.value.reason == "conflict"
        assert refused.value.hint.startswith("to merge with git, add --branch NAME; or ")
        found: Any = await apply_change(p.asks, Call("apply", {"branch": "their;s"}), over)
        git(p.shop, "commit", "-qam", "mine")
        merge = await trio.run_process(["sh", "-c", found["command"]], cwd=p.shop, env=ENVIRON, check=False)
        assert merge.returncode == 1
        assert git(p.shop, "status", "--porcelain") == "UU a.txt"


async def test_the_reason_for_a_missing_result_is_given_once(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("echo theirs > a.txt")
        context = p.asks.context
        await context.store.put(dataclasses.replace(over, result=None, detail="it ran"))
        (context.folder_of(over.key) / "result").unlink(missing_ok=True)
        for _ in range(3):
            with pytest.raises(Usage) as refused:
                await show_change(p.asks, Call("apply", {}), over)
            assert refused.value.message == (
                "that task has no changes to show or apply: it ran. "
                "the downloaded result is no longer in the task's directory"
            )


async def test_the_advice_on_files_that_run_later_names_the_task(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("echo obey > CLAUDE.md")
        with pytest.raises(Refused) as refused:
            await apply_change(p.asks, Call("apply", {}), over)
        assert f"(hivemesh diff {over.text_id[:12]})" in refused.value.hint


async def test_apply_counts_only_the_commits_that_the_task_made_itself(tmp_path: Path):
    async with pair(tmp_path) as p:
        commit = "git add . && git -c user.name=A -c user.email=a@example.invalid commit -qm one"
        for script, commits in (("echo 0 > zero", 0), (f"echo 1 > one && {commit} && echo 2 > two", 1)):
            task = await continued(p, None, script)
            applied: Any = await apply_change(p.asks, Call("apply", {"yes": True}), task)
            assert applied["commits"] == commits
