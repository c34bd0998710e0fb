"""Opening, restarting and removing terminals: no second writer, no second start, and no lost work."""

from __future__ import annotations

import os
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from mesh.base.errors import Refused
from node.base.messages.terminals import TerminalSpec
from node.base.system.processes import start_time
from node.sessions.transcripts.given_prompts import was_given
from node.tasks.executor.main import MARK
from node.tasks.state.result import ResultHeader
from node.tasks.state.start_conditions import NODE_STARTING
from node.terminals.checkouts.worktrees import Removal
from node.terminals.host import changes, host
from node.terminals.host.host import TerminalHost
from tests.support.fakes.set_aside import undo
from tests.support.fakes.terminals import BOX, LAPTOP, SESSION, Site, cause_of, nothing, returning

RESUME = TerminalSpec("claude", resume=SESSION)
TREE = {"tree": "a" * 40}
UNCHANGED = ResultHeader("", "", "", "", frozenset(), 0)
CHANGED = replace(UNCHANGED, tip="b" * 40)


def collects(monkeypatch, *headers: ResultHeader) -> None:
    """Have the looks into a tree find these changes in turn, and then the last ones again."""
    left = list(headers)

    @asynccontextmanager
    async def open_changes(context, task):
        yield 0, left.pop(0) if len(left) > 1 else left[0]

    monkeypatch.setattr(changes, "open_changes", open_changes)


async def test_a_conversation_gets_no_second_writer(site: Site, nursery):
    site.host.nursery = nursery
    ended = await site.add("claude", state="done", session=SESSION)
    for elsewhere, is_running, cause in (("box", False, "moved"), (None, True, "in_use")):
        site.host.moved_to, site.host.is_running = lambda *_, name=elsewhere: name, returning(is_running)
        assert await cause_of(site.host.open_here(RESUME)) == await cause_of(site.host.restart(ended)) == cause
    site.host.is_running = returning(False)
    assert [(await site.host.open_here(RESUME)).id] == site.host.launched


async def test_a_conversation_that_is_taken_after_the_first_check_gets_no_second_writer(
    site: Site, nursery, monkeypatch
):
    async def take(*_: object) -> Path:
        await site.add("claude", session=SESSION)
        return site.home

    site.host.nursery, site.host.places.find = nursery, take
    assert await cause_of(site.host.open_here(RESUME)) == "in_use"
    [rival] = site.terminals.local()
    await site.host.kill(rival.id)
    monkeypatch.setattr(host, "remove_parts", take)
    assert await cause_of(site.host.restart(rival.id)) == "in_use"
    assert site.host.launched == []


async def test_no_terminal_opens_with_an_option_for_a_session_a_taken_name_or_beyond_the_limit(
    site: Site, nursery, monkeypatch
):
    site.host.nursery = nursery
    await site.add(name="api")
    assert await cause_of(site.host.open_here(replace(RESUME, resume="--help")))
    assert await cause_of(site.host.open_here(TerminalSpec("shell", "API")))
    monkeypatch.setattr(host, "TERMINALS_MAX", 1)
    assert await cause_of(site.host.open_here(TerminalSpec("shell"))) == "limit"
    assert site.host.launched == []


async def test_resuming_a_session_for_another_machine_needs_the_right_to_type_to_it(site: Site):
    for opener, cause in ((BOX, "not_named"), (LAPTOP, "")):
        task = site.terminals.task(await site.add("claude", opener, "done", spec={"terminal": RESUME}))
        assert (await site.host._check_offer(task) or [""])[0] == cause


async def test_a_terminal_that_is_cancelled_or_held_while_it_is_prepared_does_not_start(site: Site):
    cancelled = site.terminals.task(await site.add("claude", state="cancelled"))
    await site.host._open(replace(cancelled, state="accepted", terminal=None))
    waiting = replace(cancelled, key=replace(cancelled.key, task=bytes(16)), state="accepted", terminal=None)
    assert await cause_of(site.host._open(replace(waiting, agent_depth=1))) == NODE_STARTING.reason
    assert site.host.launched == []


async def test_an_accepted_terminal_is_opened_once(site: Site, nursery):
    opened, (post, accepted) = [], trio.open_memory_channel(1)
    site.host.nursery, site.host.queue.terminal_accepted = nursery, SimpleNamespace(wait=accepted.receive)
    task = replace(site.terminals.task(await site.add()), state="accepted")
    site.context.store.live = lambda _: [task]

    async def open_slowly(task) -> None:
        opened.append(task)
        await trio.sleep_forever()

    site.host._open = open_slowly
    post.send_nowait(None)
    nursery.start_soon(site.host._open_accepted)
    await wait_all_tasks_blocked()
    assert [one.key for one in opened] == [task.key]


async def test_after_a_boot_only_a_persons_lost_terminal_is_resumed(site: Site, nursery):
    site.host.nursery, started = nursery, []
    lost = await site.add(state="lost")
    await site.add(state="done")
    await site.add(state="lost", task={"agent_depth": 1})
    await site.add(state="lost", task={"cancel_asked": True})

    async def restart(id_: str) -> None:
        started.append(id_)

    site.host.restart = restart
    for resume_lost, expected in ((False, []), (True, [lost])):
        async with trio.open_nursery() as finding:
            site.host.nursery = SimpleNamespace(start_soon=finding.start_soon, keep_running=lambda *_: None)
            site.host.start(resume_lost=resume_lost)
        assert started == expected


async def test_after_a_boot_no_terminal_of_a_removed_machine_is_resumed(site: Site, monkeypatch):
    started, member = [], site.context.directory.member
    kept = await site.add(opener=LAPTOP, state="lost")
    await site.add(opener=BOX, state="lost")
    removed = replace(member(BOX.node), state="expelled")
    monkeypatch.setattr(site.context.directory, "member", lambda node: removed if node == BOX.node else member(node))

    async def restart(id_: str) -> None:
        started.append(id_)

    site.host.restart = restart
    async with trio.open_nursery() as finding:
        site.host.nursery = SimpleNamespace(start_soon=finding.start_soon, keep_running=lambda *_: None)
        site.host.start(resume_lost=True)
    assert started == [kept]


async def test_a_running_agent_is_restarted_only_by_force(site: Site, nursery):
    site.host.nursery, id_ = nursery, await site.add("claude")
    assert (await cause_of(site.host.restart(id_)), site.host.killed) == ("running", [])
    await site.host.restart(id_, force=True)
    assert site.host.killed == site.host.launched == [id_]
    assert site.terminals.get(id_).attempt == 2


async def test_a_sandbox_is_marked_as_an_agents_and_its_prompt_as_not_typed(site: Site, monkeypatch):
    marks, gate = {}, str(site.home / "gate")

    async def start(id_, size, scrollback, variables) -> None:
        marks.update(variables)
        raise Refused("no tmux")

    monkeypatch.setattr(host, "launch_in_pane", lambda folder, job, inode, hand_over: hand_over())
    site.host.server.start = start
    site.host.jobs = SimpleNamespace(
        prompt_of=lambda _: "go", build=lambda *_: None, home=SimpleNamespace(gate_dir=gate)
    )
    task = site.terminals.task(await site.add(state="starting", sandboxed=True))
    assert await cause_of(TerminalHost._launch(site.host, task, None))
    assert (marks, was_given(gate, "go")) == ({MARK: task.text_id}, True)


@pytest.mark.parametrize("is_same", [False, True])
async def test_a_process_that_only_has_the_executors_id_is_not_killed(site: Site, monkeypatch, is_same: bool):
    killed, scope = [], trio.CancelScope()
    asked = iter([lambda: None, scope.cancel])
    monkeypatch.setattr(host, "END_S", 0)
    monkeypatch.setattr(host, "continue_stopped", str)
    monkeypatch.setattr(host, "kill_processes", lambda *given: killed.append(given[-1]))
    monkeypatch.setattr(host, "read_executor_process", lambda *_: (os.getpid(), start_time(os.getpid()) + 1 - is_same))
    task = site.terminals.task(await site.add(task={"cancel_asked": True}))
    with scope:
        await site.host._end_when_asked(task, SimpleNamespace(cancel=lambda: next(asked)()))
    assert killed == [os.getpid()] * is_same


async def test_a_tree_with_unfetched_work_is_not_removed_also_if_that_is_written_at_the_end(
    site: Site, nursery, monkeypatch
):
    site.host.nursery, id_ = nursery, await site.add(spec=TREE)
    for header in (CHANGED, replace(UNCHANGED, fault="size"), replace(UNCHANGED, left=frozenset({"files"}))):
        collects(monkeypatch, header)
        assert (await cause_of(site.host.remove(id_)), site.host.killed) == ("uncommitted", [])
    collects(monkeypatch, UNCHANGED, CHANGED)
    assert await cause_of(site.host.remove(id_)) == "uncommitted"
    assert site.terminals.get(id_)


async def test_a_tree_that_is_removed_by_force_comes_back_by_undo(site: Site, nursery, monkeypatch):
    site.host.nursery, id_ = nursery, await site.add(spec=TREE)
    file = site.terminals.folder(id_) / "tree/untracked.txt"
    file.parent.mkdir(parents=True)
    file.write_text("work")
    collects(monkeypatch, CHANGED)
    await site.host.remove(id_, force=True)
    assert not file.exists()
    undo(site.context.undo_dir)
    assert [one.read_text() for one in site.home.rglob(file.name) if "undo" not in one.parts] == ["work"]


async def test_a_work_tree_goes_only_when_asked_unused_and_without_work(site: Site, nursery):
    removed = []

    async def has_work(path: Path, *, force: bool) -> None:
        raise Refused("it has work", reason="uncommitted")

    async def remove(path: Path, *, force: bool) -> Removal:
        removed.append(force)
        return Removal()

    site.host.nursery, site.host.worktrees = nursery, SimpleNamespace(check_removal=has_work, remove=remove)
    first, second = [await site.add(worktree=b"/trees/x", cwd=b"/trees/x") for _ in range(2)]
    assert await cause_of(site.host.remove(first, worktree=True)) == "in_use"
    await site.host.remove(second)
    assert await cause_of(site.host.remove(first, worktree=True)) == "uncommitted"
    assert (site.host.killed, removed) == ([second], [])
    site.host.worktrees.check_removal = nothing
    await site.host._discard(replace(site.terminals.task(first), terminal=None), site.terminals.task(first).terminal)
    await site.host.remove(first, worktree=True)
    assert removed == [False, False]


async def test_no_changes_are_collected_on_a_full_disk(site: Site, nursery, monkeypatch):
    monkeypatch.setattr(changes, "prepare_folder", lambda _: pytest.fail("a collection has begun"))
    site.host.nursery, site.free_bytes, id_ = nursery, 0, await site.add(spec=TREE)
    assert (await cause_of(site.host.remove(id_)), site.host.killed) == ("disk_full", [])
