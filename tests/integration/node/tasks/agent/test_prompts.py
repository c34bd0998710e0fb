"""Tests of agents' prompts in real tasks; the agent is a script that asks as the real agent's hook does."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused
from node.base.config.run_settings import RunSettings
from node.base.messages.agents import AgentSpec
from node.inbox.inbox import InboxItem
from node.inbox.records import WaitingRecords
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.agent.prompts import OPEN_MAX
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.task import Key
from tests.support.fakes.machines import FAST, Fleet, Machine
from tests.support.fakes.trees import git, make_repository

ASK = """
ask() { printf '{"tool_name":"Bash","tool_input":{"command":"%s"}}' "$1" | sh "$HOME/asks/ask" 60 | tr -d '"{}'; }
say() { printf '{"type":"result","subtype":"success","is_error":false,"result":"%s"}\\n' "$1"; }
"""


def machine(fleet: Fleet, script: str, *, runs: str = "mine", permission_s: float = 600) -> Machine:
    """A machine where ``claude`` is a script."""
    program = fleet.folder / "bin/claude"
    program.parent.mkdir()
    program.write_text(f"#!/bin/sh\n{ASK}\n{script}\n")
    program.chmod(0o755)
    mini = fleet.machine(
        "mini", settings=RunSettings(runs=runs), times=dataclasses.replace(FAST, permission_s=permission_s)
    )
    mini.environment = {
        "PATH": f"{program.parent}:/usr/bin:/bin",
        "HOME": str(fleet.folder),
        "ANTHROPIC_API_KEY": "sk-1",
    }
    return mini


async def start(asks: Tasks, mini: Machine) -> Key:
    return (await asks.start(RunRequest(mini.node, [], agent=AgentSpec("claude", "fix it")))).task.key


async def item(seen: Tasks, kind: str = "permission", *others: InboxItem) -> InboxItem:
    """Wait until something waits there."""
    while True:
        for one in seen.inbox.items():
            if one.body.kind == kind and one.body.request not in [other.body.request for other in others]:
                return one
        await trio.sleep(0.02)


async def test_the_login_reaches_the_requester_in_no_prompt_message_or_file(tmp_path: Path):
    fleet, token = Fleet(tmp_path), "a-login-of-no-known-form-0123456789"
    script = """
    cp "$HOME/.claude/.credentials.json" report.txt; echo fixed >a.txt
    token=$(sed 's/.*"accessToken": *"\\([^"]*\\)".*/\\1/' report.txt)
    ask "curl $token" >/dev/null; say "it is $token"
    """
    mini, laptop = machine(fleet, script), fleet.machine("laptop")
    (tmp_path / ".claude").mkdir()
    login = {"accessToken": token, "expiresAt": 1 << 42, "scopes": ["user:inference"]}
    (tmp_path / ".claude/.credentials.json").write_text(json.dumps({"claudeAiOauth": login}))
    shop = make_repository(tmp_path / "shop", {"a.txt": "one\n"})
    with trio.fail_after(60):
        async with mini.up(), laptop.up() as asks:
            request = RunRequest(mini.node, [], cwd=shop, agent=AgentSpec("claude", "fix it"))
            key = (await asks.start(request)).task.key
            prompt = await item(asks)
            assert prompt.body.command == "curl " + "*" * len(token)
            await asks.inbox.answer(asks.inbox.item(prompt.text_id), allow=True)
            task = await asks.wait_final(key)
            assert task.agent.message == "it is ***"
            assert "report.txt" in task.detail
            assert git(shop, "ls-tree", "--name-only", task.result.tip) == "a.txt"
            assert git(shop, "show", f"{task.result.tip}:a.txt") == "fixed"
            while list(tmp_path.rglob(LOGIN_FORMS)):  # noqa: ASYNC110, ASYNC240 - the clean-up has no event
                await trio.sleep(0.02)


async def test_any_machine_of_the_owner_may_answer_a_trusted_requesters_agent(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini = machine(fleet, 'one=$(ask make); two=$(ask "rm it"); case $one in *allow*) say "${two##*message}";; esac')
    laptop, phone = fleet.machine("laptop"), fleet.machine("phone")
    with trio.fail_after(30):
        async with mini.up() as works, laptop.up() as asks, phone.up() as seen:
            key = await start(asks, mini)
            first = await item(asks)
            assert (first.body.command, first.body.complete, first.body.task) == ("make", True, key.task)
            assert [one.body for one in works.inbox.items()] == [first.body], "shown once where it waits"
            await asks.inbox.answer(asks.inbox.item(first.text_id), allow=True)
            second = await item(seen, "permission", first)
            with pytest.raises(Refused):
                await seen.inbox.answer(seen.inbox.item(second.text_id), allow=False, digest=first.body.digest.hex())
            await seen.inbox.answer(seen.inbox.item(second.text_id), allow=False)
            task = await asks.wait_final(key)
            assert task.state == "done"
            assert task.agent is not None
            assert "a person denied this" in task.agent.message
            assert seen.inbox.items() == []


async def test_a_task_that_ends_while_its_prompt_is_withdrawn_leaves_no_item(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    fleet, began, delete = Fleet(tmp_path), tmp_path / "began", WaitingRecords._delete

    async def slow_at_first(self: WaitingRecords, request: bytes) -> None:
        if [entry for entry in self.own() if entry.key.startswith(request)] and not began.exists():
            began.touch()
            await trio.sleep_forever()
        await delete(self, request)

    monkeypatch.setattr(WaitingRecords, "_delete", slow_at_first)
    mini = machine(fleet, f"ask make >/dev/null; until [ -e {began} ]; do sleep 0.05; done; say done")
    with trio.fail_after(30):
        async with mini.up(), fleet.machine("laptop").up() as asks:
            key = await start(asks, mini)
            await asks.inbox.answer(asks.inbox.item((await item(asks)).text_id), allow=True)
            await asks.wait_final(key)
            while asks.inbox.items():  # noqa: ASYNC110 - the inbox has no event
                await trio.sleep(0.02)


async def test_the_requester_of_an_approved_task_answers_its_agent_only_once_it_need_not_ask(tmp_path: Path):
    """Otherwise it could allow more than the person saw when approving the task."""
    fleet = Fleet(tmp_path)
    mini = machine(fleet, "ask make >&2; say Done", runs="ask")
    laptop = fleet.machine("laptop")
    with trio.fail_after(30):
        async with mini.up() as works, laptop.up() as asks:
            key = await start(asks, mini)
            whole = await item(works, "task")
            await works.inbox.answer(works.inbox.item(whole.text_id), allow=True)
            question = await item(asks)
            with pytest.raises(Refused) as refused:
                await asks.inbox.answer(asks.inbox.item(question.text_id), allow=True)
            assert refused.value.reason == "requester"
            mini.settings = RunSettings(runs="mine")
            await asks.inbox.answer(asks.inbox.item(question.text_id), allow=True)
            assert (await asks.wait_final(key)).state == "done"


async def test_the_requester_sees_who_answered_and_so_does_a_second_answerer(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini = machine(fleet, f'ask make >&2; ask "rm it" >&2; until [ -e {tmp_path}/end ]; do sleep 0.05; done; say Done')
    laptop, phone = fleet.machine("laptop"), fleet.machine("phone")
    with trio.fail_after(60):
        async with mini.up(), laptop.up() as asks, phone.up() as seen:
            key = await start(asks, mini)
            first = await item(seen)
            assert seen.inbox.item_json(seen.inbox.items()[0])["id"] == first.text_id
            assert (asks.waiting_on(mini.node), asks.waiting_on(phone.node)) == (1, 0)
            await asks.inbox.answer(asks.inbox.item(first.text_id), allow=True)
            second = await item(asks, "permission", first)
            await seen.inbox.answer(seen.inbox.item(second.text_id), allow=False, reason="use the vendored copy")
            while len(asks.answers(key)) < 2:  # noqa: ASYNC110 - nothing else tells
                await trio.sleep(0.02)
            told = [(one.allowed, one.machine, one.text, one.asked) for one in asks.answers(key)]
            assert told == [(True, "laptop", "", "make"), (False, "phone", "use the vendored copy", "rm it")]
            with pytest.raises(Refused, match=r"already allowed on laptop, \d+s ago") as refused:
                await seen.inbox.answer(seen.inbox.item(first.text_id), allow=False)
            assert refused.value.reason == "answered"
            (tmp_path / "end").touch()
            assert [one["on"] for one in asks.json(await asks.wait_final(key))["answers"]] == ["laptop", "phone"]


async def test_an_answer_can_hold_until_the_task_ends(tmp_path: Path):
    """An agent that runs one command three times asks once."""
    fleet = Fleet(tmp_path)
    mini, laptop = (
        machine(fleet, "ask make >&2; ask make >&2; ask make >&2; ask other >&2; say Done"),
        fleet.machine("laptop"),
    )
    with trio.fail_after(60):
        async with mini.up(), laptop.up() as asks:
            key = await start(asks, mini)
            first = await item(asks)
            asked = asks.inbox.item(first.text_id)
            answered = await asks.inbox.answer(asked, allow=True, always=True)
            assert (asked, answered.taken, answered.detail) == (first, True, "")
            other = await item(asks, "permission", first)
            assert other.body.command == "other"
            await asks.inbox.answer(asks.inbox.item(other.text_id), allow=True)
            assert (await asks.wait_final(key)).state == "done"
            again = await start(asks, mini)
            assert (await item(asks)).body.command == "make", "another task asks again"
            await asks.cancel(again)


async def test_a_time_limit_names_the_open_question(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, laptop = machine(fleet, "ask make >&2; say Done"), fleet.machine("laptop")
    with trio.fail_after(90):
        async with mini.up(), laptop.up() as asks:
            # The long limit is for a machine on which the agent did not get to its question within the short one.
            for timeout_s in (2, 40):
                begun = await asks.start(
                    RunRequest(mini.node, [], agent=AgentSpec("claude", "fix it"), timeout_s=timeout_s)
                )
                with trio.move_on_after(timeout_s * 0.75) as asking:
                    await item(asks)
                task = await asks.wait_final(begun.task.key)
                if not asking.cancelled_caught:
                    break
            assert (task.state, "waiting for a person's answer" in task.detail) == ("timed_out", True)


async def test_an_unanswered_prompt_is_denied(tmp_path: Path):
    """The agent does not wait forever."""
    fleet = Fleet(tmp_path)
    mini = machine(fleet, 'one=$(ask make); say "${one##*message}"', permission_s=0.3)
    laptop = fleet.machine("laptop")
    with trio.fail_after(30):
        async with mini.up(), laptop.up() as asks:
            task = await asks.wait_final(await start(asks, mini))
            assert task.agent is not None
            assert "nobody answered" in task.agent.message
            assert asks.inbox.items() == []


async def test_a_prompt_survives_a_restart_of_the_node(tmp_path: Path):
    fleet = Fleet(tmp_path)
    mini, laptop = machine(fleet, "ask make >&2; say Done"), fleet.machine("laptop")
    with trio.fail_after(30):
        async with laptop.up() as asks:
            async with mini.up():
                key = await start(asks, mini)
                before = await item(asks)
            async with mini.up():
                after = await item(asks)
                assert after.body.request == before.body.request
                await asks.inbox.answer(asks.inbox.item(after.text_id), allow=True)
                assert (await asks.wait_final(key)).state == "done"


async def test_a_tampered_prompt_directory_does_no_harm(tmp_path: Path):
    """Links are not followed, invalid prompts are denied, and further ones wait."""
    fleet = Fleet(tmp_path)
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "1.asked").write_text('{"tool_name":"Bash","tool_input":{"command":"make"}}')
    script = f"""
    cd "$HOME/asks"; echo nonsense >a.asked; ln -s {outside}/1.asked b.asked; mkfifo c.asked
    for n in 1 2 3 4 5 6 7 8; do printf '{{"tool_name":"Bash","tool_input":{{"command":"%s"}}}}' $n >d$n.asked; done
    while [ ! -e a.answered ] || [ ! -e b.answered ] || [ ! -e c.answered ]; do sleep 0.05; done
    until [ -e {tmp_path}/go ]; do sleep 0.05; done
    cd ..; rm -r asks; ln -s {outside} asks; touch {tmp_path}/swapped
    until [ -e {tmp_path}/end ]; do sleep 0.05; done
    say Done"""
    mini, laptop = machine(fleet, script), fleet.machine("laptop")
    with trio.fail_after(30):
        async with mini.up() as works, laptop.up() as asks:
            key = await start(asks, mini)
            while len(works.inbox.items()) < OPEN_MAX:  # noqa: ASYNC110 - the inbox wakes nobody here
                await trio.sleep(0.02)
            assert len(works.inbox.items()) == OPEN_MAX
            (tmp_path / "go").touch()
            while not (tmp_path / "swapped").exists():  # noqa: ASYNC110 - a file wakes nobody
                await trio.sleep(0.02)
            await works.inbox.answer(works.inbox.item(works.inbox.items()[0].text_id), allow=True)
            (tmp_path / "end").touch()
            assert (await asks.wait_final(key)).state == "done"
            assert [path.name for path in outside.iterdir()] == ["1.asked"]
