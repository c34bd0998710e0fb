"""Tests of desktop notifications: only if enabled, only for unwatched tasks, and with hostile text escaped."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import trio
from hypothesis import example, given
from hypothesis import strategies as st

from node.inbox.notices.desktop import LINE_CHARS_MAX, notice_command
from node.tasks.requester.notifier import WAITING_MAX, Notifier
from node.tasks.requester.request import RunRequest
from tests.support.fakes.machines import Fleet
from tests.support.fakes.overlays import until


@given(st.text(), st.text())
@example("-title", '<a href="file:///">text</a>')
def test_hostile_text_is_one_escaped_argument(title: str, text: str):
    words = notice_command(lambda name: f"/bin/{name}" if name == "notify-send" else None, title, text)
    assert words is not None
    assert words[:3] == ["/bin/notify-send", "--app-name=hivemesh", "--"]
    assert len(words) == 5
    assert all(word.isprintable() for word in words)
    assert "<" not in words[4]
    assert len(words[3]) <= LINE_CHARS_MAX
    words = notice_command(lambda name: f"/bin/{name}" if name == "osascript" else None, title, text)
    assert words is not None
    assert words[:7:2] == ["/bin/osascript", *words[2:7:2]]
    assert not any(part and part in "".join(words[2:7:2]) for part in words[7:] if len(part) > 12), (
        "never part of the script"
    )


def test_without_a_program_there_is_no_notification():
    assert notice_command(lambda name: None, "a", "b") is None


@pytest.mark.skipif(sys.platform == "win32", reason="a shell script stands in for the desktop")
async def test_the_end_of_an_unwatched_task_is_notified_once(tmp_path: Path):
    program = tmp_path / "bin" / "notify-send"
    program.parent.mkdir()
    program.write_text(f"#!/bin/sh\nfor word; do printf '%s\\n' \"$word\" >> {tmp_path}/told; done\nexit 1\n")
    program.chmod(0o755)
    wanted = [True]
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    notices = Notifier(lambda: wanted[0], {"PATH": f"{program.parent}:/usr/bin:/bin"}, laptop.directory)
    laptop.ended = notices.notify
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up(), trio.open_nursery() as nursery:
            nursery.start_soon(notices.run)
            await asks.start(RunRequest(mini.node, ["echo", "<b>\x1b[31m"]))
            await until(lambda: (tmp_path / "told").exists() and (tmp_path / "told").read_text().count("\n") == 4)
            assert (tmp_path / "told").read_text().splitlines()[2:] == [
                "done on mini",
                "echo &#x27;&lt;b&gt;\\u{1b}[31m&#x27;",
            ]
            (tmp_path / "told").unlink()
            watched = (await asks.start(RunRequest(mini.node, ["true"]))).task
            with notices.watching(watched.key):
                await asks.wait_final(watched.key)
                notices.mark_seen(watched.key)
            wanted[0] = False
            await asks.wait_final((await asks.start(RunRequest(mini.node, ["true"]))).task.key)
            await until(lambda: not asks.tracker._logs)
            wanted[0] = True
            await asks.start(RunRequest(mini.node, ["false"]))
            await until(lambda: (tmp_path / "told").exists() and "false" in (tmp_path / "told").read_text())
            assert (tmp_path / "told").read_text().count("--app-name") == 1, "of the one nobody watched"
            nursery.cancel_scope.cancel()


async def test_notifications_over_the_limit_are_dropped(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    notices = Notifier(lambda: True, {"PATH": str(tmp_path)}, laptop.directory)
    async with laptop.up() as asks, mini.up():
        over = await asks.wait_final((await asks.start(RunRequest(mini.node, ["true"]))).task.key)
    for _ in range(WAITING_MAX + 3):
        notices.notify(over)
    assert notices._endings.statistics().current_buffer_used == WAITING_MAX
    async with trio.open_nursery() as nursery:
        nursery.start_soon(notices.run)
        await until(lambda: notices._endings.statistics().tasks_waiting_receive)
        nursery.cancel_scope.cancel()
    assert notices._endings.statistics().current_buffer_used == 0, (
        "without a program each is dropped with a word in the log"
    )
