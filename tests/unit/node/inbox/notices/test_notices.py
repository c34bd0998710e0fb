"""What a notice carries off the machine, and how often it is sent."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.clock import Now
from node.base.config.gate_rules import parse_rule_untrusted
from node.inbox.notices import notices as sending
from node.inbox.notices.content import outside_text, webhook_body
from node.inbox.notices.notices import Notices
from node.inbox.notices.triggers import Notice, Trigger
from node.web.push.message import message_of
from tests.support.fakes.inbox_machine import SECRET

ITEM = {"id": "i", "kind": "permission", "node": "n", "name": "mini", "project": "shop", "agent": "claude"}
ITEM |= {"what": "wants to use Bash", "form": "command"}
LINE = "when status=your_turn then=say:continue"


def notice_of(row: Any, condition: str = "inbox=any content=yes") -> Notice:
    return Notice(Trigger(parse_rule_untrusted(f"when {condition} then=webhook:https://example.test/x")), row)


def session(name: str, **changes: object) -> dict[str, object]:
    row = {"node": "me", "name": "mini", "agent": "claude", "session": name, "project": "shop", "status": "your_turn"}
    unknown = dict.fromkeys(("stale", "task", "typing", "since", "last_active"))
    return row | unknown | {"tokens": {"output": 1}, "last_words": "done"} | changes


def test_a_notice_has_no_words_of_a_session_no_file_no_secret_and_no_mention() -> None:
    private = dict.fromkeys(("title", "cwd", "branch", "waiting_for"), "private words")
    assert b"private words" not in webhook_body(notice_of(session("s", **private), "status=your_turn"))
    edit = ITEM | {"form": "diff", "command": "+private words"}
    assert "private words" not in outside_text(notice_of({"items": [edit]}))
    call = notice_of({"items": [ITEM | {"command": f"echo <!channel> {SECRET}"}]})
    assert "echo &lt;!channel&gt;" in json.loads(webhook_body(call))["text"]
    pushed = message_of(call)
    assert pushed is not None
    assert (pushed.text[:4], SECRET in pushed.text) == ("echo", False)


class Sessions:
    """Some sessions, and those of them that were told to go on."""

    def __init__(self, folder: Path, *rows: Any) -> None:
        self.told: list[str] = []
        self._file, self._rows = str(folder / "notices.json"), list(rows)

    async def run_node(self, *, removes_line: bool = False) -> None:
        async def say(agent: str, session: str, text: str) -> None:
            self.told.append(session)
            notices.use([] if removes_line else [LINE])

        notices = Notices("me", self._file, lambda: self._rows, say, {}, lambda: Now(0, trio.current_time()))
        notices.use([LINE])
        with trio.move_on_after(100):
            await notices.run()


async def test_a_restart_repeats_no_message_and_a_task_gets_none(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    sessions = Sessions(tmp_path, session("s"), session("of a task", task="t"))
    await sessions.run_node()
    await sessions.run_node()
    assert sessions.told == ["s"]


@pytest.mark.parametrize(("removes_line", "count"), [(False, 2), (True, 1)])
async def test_few_notices_wait_and_none_is_sent_after_its_line_was_removed(
    tmp_path: Path,
    autojump_clock: trio.testing.MockClock,
    monkeypatch: pytest.MonkeyPatch,
    removes_line: bool,
    count: int,
) -> None:
    monkeypatch.setattr(sending, "WAITING_MAX", 2)
    sessions = Sessions(tmp_path, *map(session, "abc"))
    await sessions.run_node(removes_line=removes_line)
    assert len(sessions.told) == count


async def test_a_command_leaves_no_process_behind(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    async with trio.lowlevel.FdStream(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)) as pipe:
        await sending.run_command("exec 3>pipe; sleep 8 &", {"HOME": str(tmp_path), "PATH": os.environ["PATH"]})
        with trio.fail_after(5):
            while True:  # The pipe ends with its last writer; macOS reports that to no waiting reader.
                with suppress(BlockingIOError):
                    assert os.read(pipe.fileno(), 1) == b""
                    break
                await trio.sleep(0.005)


async def test_a_test_notice_goes_to_its_webhook_and_is_reported_without_the_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, posted = f"https://example.test/{SECRET}", []

    async def post(target: str, *_: object) -> None:
        posted.append(target)

    monkeypatch.setattr(sending, "post", post)
    notices = Notices("me", str(tmp_path / "notices.json"), list, None, {}, lambda: Now(0, 0))
    notices.use([f"when status=your_turn then=webhook:{url}"])
    [row] = await notices.test("mini")
    assert (posted, row["rule"]) == ([url], "when status=your_turn then=webhook:***")
