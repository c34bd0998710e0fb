"""Advice of ``apply`` when a task's changes do not fit."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.errors import Refused, Usage
from node.base.operations.call import Call
from node.tasks.result_handlers import apply_change, show_change
from tests.integration.node.tasks.requester.test_import_result import pair
from tests.support.fakes.trees import ENVIRON, git, write


async def test_a_conflict_comes_with_the_command_that_resolves_it(tmp_path: Path):
    async with pair(tmp_path) as p:
        over = await p.run("echo theirs > a.txt")
        write(p.shop, {"a.txt": "mine\n"})
        with pytest.raises(Refused) as refused:
            await apply_change(p.asks, Call("apply", {}), over)
        assert refused.value.reason == "conflict"
        assert refused.value.hint == f"to write conflict markers: hivemesh apply {over.text_id[:12]} --markers"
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
            task = await p.run(script)
            applied: Any = await apply_change(p.asks, Call("apply", {"yes": True}), task)
            assert applied["commits"] == commits
