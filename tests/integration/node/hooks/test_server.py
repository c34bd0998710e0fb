"""The hooks' server with the real hook program on a real socket."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from mesh.base.clock import read_clock
from node.base.home.paths import control_address, find_home
from node.base.system.process_table import process_table
from node.hooks import server
from node.hooks.agent_process import find_agent_process
from node.hooks.client import NodeClient
from node.hooks.command import hook_argv
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import hooks_address
from node.hooks.rules_file import write_rules_file

CALL = {"session_id": "s", "cwd": "/", "tool_name": "Bash", "tool_input": {"command": "make"}}


@pytest.fixture
def home(tmp_path_factory):
    home = find_home(str(tmp_path_factory.mktemp("h")), {})
    home.run_dir.mkdir()
    write_rules_file(
        home, SimpleNamespace(rules_in_force=(), danger="ask", tools="on", undo_space={}, dialog_wait_s=600)
    )
    return home


@asynccontextmanager
async def serving(home):
    """Yield the hooks and a channel with their events."""
    post, events = trio.open_memory_channel(1000)
    with trio.fail_after(60):
        async with server.open_hooks(home, SimpleNamespace(record=lambda *_, **__: None), read_clock) as hooks:
            hooks.observe(post.send_nowait)
            yield hooks, events


async def hook(home, event, fields=CALL, agent="claude", entrypoint="cli"):
    how = {
        "capture_stdout": True,
        "capture_stderr": True,
        "check": False,
        "env": {"CLAUDE_CODE_ENTRYPOINT": entrypoint},
    }
    return await trio.run_process(hook_argv(home, agent, event), stdin=json.dumps(fields).encode(), **how)


async def connect(home, **report):
    stream = await trio.open_unix_socket(hooks_address(control_address(home)))
    if report:
        await stream.send_all(json.dumps({"agent": "claude", "session": "s", "waits": True} | report).encode() + b"\n")
    return stream


async def never(_):
    await trio.sleep_forever()


async def test_reports_are_clean_and_a_failing_observer_costs_nothing(home, bugs):
    async with serving(home) as (hooks, events):
        hooks.observe(lambda _: 1 / 0)
        await hook(
            home,
            "PostToolUse",
            CALL | {"cwd": "/\ud800", "tool_input": {"\udc00": "\ud800"}, "tool_response": "x" * 10**6},
        )
        event = await events.receive()
        assert (event.cwd, event.tool_input, event.complete, event.process) == ("/?", {"?": "?"}, False, None)
        await hook(
            home,
            "SubagentStop",
            CALL | {"agent_id": 5, "background_tasks": [{"type": "subagent"}, {"type": "shell"}, 3]},
        )
        event = await events.receive()
        assert (event.subagent, event.background_tasks, event.complete, event.interactive) == ("", 1, True, True)
    assert {type(bug) for bug in bugs} == {ZeroDivisionError}
    bugs.clear()


async def test_a_prompt_gets_its_answer_unless_it_was_cut_or_has_no_dialog(home):
    async def allow(_):
        return HookReply("allow", tool_input={"answers": {}})

    async with serving(home) as (hooks, _):
        hooks.respond("PermissionRequest", allow)
        for agent, more in (("claude", {"updatedInput": {"answers": {}}}), ("codex", {})):
            reply = json.loads((await hook(home, "PermissionRequest", agent=agent)).stdout)
            assert reply["hookSpecificOutput"]["decision"] == {"behavior": "allow", **more}
        assert (await hook(home, "PermissionRequest", CALL | {"tool_input": {"command": "x" * 10**6}})).stdout == b""
        assert (await hook(home, "PermissionRequest", entrypoint="sdk-cli")).stdout == b""


async def test_an_earlier_yes_counts_when_the_node_is_busy(home):
    async def allow(_):
        await trio.sleep(0.4)
        return HookReply("allow")

    async with serving(home) as (hooks, _):
        hooks.respond("PreToolUse", allow)
        call = CALL | {"tool_input": {"command": "terraform destroy"}}
        reply = json.loads((await hook(home, "PreToolUse", call, entrypoint="sdk-cli")).stdout)
        assert reply["hookSpecificOutput"]["permissionDecision"] == "allow"


async def test_a_waiting_hook_and_its_responder_end_with_the_agent(home):
    ended = trio.Event()

    async def wait(event):
        try:
            await never(event)
        finally:
            ended.set()

    async with serving(home) as (hooks, events), trio.open_nursery() as nursery:
        hooks.respond("PermissionRequest", wait)
        words = ["/bin/sh", "-c", '"$@"; :', "sh", *hook_argv(home, "codex", "PermissionRequest")]
        agent = await nursery.start(partial(trio.run_process, words, stdin=json.dumps(CALL).encode(), check=False))
        await events.receive()
        agent.kill()
        await ended.wait()


async def test_waiting_and_silent_connections_do_not_starve_reports(home):
    async with serving(home) as (hooks, events), AsyncExitStack() as stack:
        hooks.respond("PermissionRequest", never)
        for _ in range(server.WAITING_MAX):
            await stack.enter_async_context(await connect(home, name="PermissionRequest"))
            await events.receive()
        for _ in range(2 * server.READING_MAX):
            await stack.enter_async_context(await connect(home))
        assert (await hook(home, "PermissionRequest", CALL | {"session_id": "late"})).stdout == b""
        assert (await events.receive()).session == "late"


async def test_the_newest_idle_hook_of_a_session_wakes_it(home):
    async def wake(event):
        return await never(event) if event.at_ms == 1 else HookReply(text="wake up")

    async with serving(home) as (hooks, _):
        hooks.respond("Idle", wake)
        async with await connect(home, name="Idle", at_ms=1) as older:
            assert await older.receive_some() == b"\n"
            assert (await hook(home, "Idle", entrypoint="sdk-cli")).returncode == 0
            newer = await hook(home, "Idle")
            assert (newer.returncode, newer.stderr) == (2, b"wake up")
            assert json.loads(await older.receive_some())["text"] == ""


async def test_an_idle_hook_outlives_a_restart_of_the_node(home):
    for_first, for_second = trio.Event(), trio.Event()

    async def first(event):
        for_first.set()
        await never(event)

    async def second(_):
        return HookReply(on_taken=lambda _: for_second.set())

    async with trio.open_nursery() as nursery:
        async with serving(home) as (hooks, _):
            hooks.respond("Idle", first)
            nursery.start_soon(hook, home, "Idle")
            await for_first.wait()
        async with serving(home) as (hooks, _):
            hooks.respond("Idle", second)
            await for_second.wait()


async def test_the_node_learns_whether_its_reply_was_taken(home):
    post, taken = trio.open_memory_channel(2)
    gone = trio.Event()

    async def say(_):
        with trio.CancelScope(shield=True):
            await gone.wait()
        return HookReply(text="go on", on_taken=post.send_nowait)

    async with serving(home) as (hooks, _):
        hooks.respond("Stop", say)
        late = await hook(home, "Stop")
        gone.set()
        assert (late.stdout, await taken.receive()) == (b"", False)
        ask = partial(NodeClient(hooks_address(control_address(home))).ask, taken_s=60, wait_s=60)
        reply = await trio.to_thread.run_sync(ask, {"agent": "codex", "name": "Stop", "session": "s"})
        assert (reply["text"], await taken.receive()) == ("go on", True)


async def test_another_user_is_not_heard(home, monkeypatch):
    monkeypatch.setattr(server, "peer_of", lambda _: (os.getuid() + 1, 1))
    monkeypatch.setattr(server, "LINE_S", 600)
    async with serving(home), await connect(home) as stream:
        assert await stream.receive_some() == b""


def test_only_an_agent_counts_as_the_process_behind_a_hook(tmp_path):
    (tmp_path / "claude").symlink_to(shutil.which("sh"))
    with subprocess.Popen(
        [tmp_path / "claude", "-c", "echo; read x", "-p"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as agent:
        agent.stdout.readline()
        process, headless = find_agent_process(process_table(), "claude", [2**30, agent.pid])
        assert (process.pid, headless) == (agent.pid, True)
        assert find_agent_process(process_table(), "claude", [os.getpid(), agent.pid]) == (None, False)


async def test_one_idle_hook_of_a_session_waits_for_a_node_that_is_down(home):
    post, codes = trio.open_memory_channel(3)

    async def idle():
        post.send_nowait((await hook(home, "Idle")).returncode)

    async def wake(_):
        return HookReply(text="wake up")

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(idle)
        assert [await codes.receive(), await codes.receive()] == [0, 0]
        async with serving(home) as (hooks, _):
            hooks.respond("Idle", wake)
            assert await codes.receive() == 2


async def test_a_denial_holds_although_another_adviser_fails(bugs):
    async def denies(_):
        return HookReply(verdict="deny")

    async def fails(_):
        raise ImportError

    for advisers in ((denies, fails), (fails, denies)):
        assert (await server._join(*advisers, HookEvent("claude", "Consult", "s", 0))).verdict == "deny"
    bugs.clear()


async def test_ranks_order_observers_and_texts_whatever_the_order_of_their_adding(home):
    seen = []

    async def respond(text, event):
        return HookReply(text=text)

    async with serving(home) as (hooks, _):
        for rank in reversed(server.ObserverRank):
            hooks.observe(lambda _, rank=rank: seen.append(rank), rank)
        for name in ("CHECKPOINT", "MEMORY", "HANDOFF"):
            hooks.add_responder("SessionStart", partial(respond, name), server.ReplyRank[name])
        ours, theirs = trio.socket.socketpair()
        with ours:
            report = {"agent": "claude", "name": "SessionStart", "session": "s", "parents": [], "waits": True}
            await ours.send(json.dumps(report).encode() + b"\n")
            await hooks.serve(trio.SocketStream(theirs))
            assert json.loads(await ours.recv(1000))["text"] == "HANDOFF\n\nCHECKPOINT\n\nMEMORY"
    assert seen == list(server.ObserverRank)
