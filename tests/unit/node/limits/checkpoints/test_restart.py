"""A restart from a checkpoint loses nothing, and happens only so often."""

from __future__ import annotations

import os
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from hive.redaction.redact import redact
from node.base.agents.transcript import Kind, Row
from node.hooks.event import HookEvent
from node.hooks.protocol import SESSION_START, USER_PROMPT
from node.limits.checkpoints.checkpoint import Checkpoint, with_denied_calls, with_messages
from node.limits.checkpoints.restart import RESTARTS_MAX, Restarts
from node.limits.checkpoints.service import Checkpoints
from node.limits.checkpoints.store import CheckpointStore
from tests.support.fakes.desks import NO_JOURNAL, Later, returning
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.transcripts import Claude


class Terminal:
    """An idle session in a terminal, and all that its restart asks for."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.body = SimpleNamespace(task=None, status="your_turn", turn_status="your_turn", typing=False, subagents=())
        self.message, self.veto, self.draft, self.by_agent, self.goal, self.restarted, self.counted = (
            False,
            "",
            False,
            False,
            "Fix it.",
            0,
            [],
        )
        monkeypatch.setattr("node.limits.checkpoints.restart.find_unfinished", self._unfinished)
        state, terminal = (
            SimpleNamespace(body=self.body),
            SimpleNamespace(id="one", name="one", alive=True, agent="claude", session="ana"),
        )
        watcher = SimpleNamespace(
            state_of=lambda _: state,
            scan_once=returning(),
            changes=lambda: nullcontext(SimpleNamespace(receive=trio.sleep_forever)),
        )
        journal = SimpleNamespace(record=NO_JOURNAL.record, commit=self._count, latest=lambda *_, **__: self.counted)
        checkpoints = SimpleNamespace(
            watcher=watcher,
            journal=journal,
            nursery=Later(),
            is_on=lambda: True,
            of_agent=lambda _: self.by_agent,
            project_of=str,
            now_ms=int,
            save=self._save,
            pass_on=returning("a" * 32),
        )
        host = SimpleNamespace(
            terminals=SimpleNamespace(local=lambda: [terminal]),
            jobs=SimpleNamespace(first_prompts={}),
            restart=self._restart,
        )
        self.restarts = Restarts(checkpoints, host, lambda *_: self.message, [lambda *_: self.veto], max)
        self.on_save = bool

    async def _unfinished(self, *_: object) -> bool:
        return self.draft

    async def _count(self, event: str, **_: object) -> None:
        self.counted.append(event)

    async def _save(self, *_: object) -> Checkpoint:
        self.on_save()
        return Checkpoint(goal=self.goal)

    async def _restart(self, id_: str, *, force: bool) -> None:
        self.restarted += 1

    async def order(self, times: int = 1) -> int:
        for _ in range(times):
            await self.restarts.order("claude", "ana")
        with trio.move_on_after(5):
            await self.restarts.checkpoints.nursery.run()
        return self.restarted


@pytest.mark.parametrize(
    "change", [{"message": True}, {"veto": "it is paused"}, {"draft": True}, {"by_agent": True}, {"goal": ""}], ids=str
)
async def test_a_session_is_not_restarted_while_something_would_be_lost_or_lifted(
    change: dict[str, object], monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    terminal = Terminal(monkeypatch)
    vars(terminal).update(change)
    assert await terminal.order() == 0


@pytest.mark.parametrize(
    "change",
    [{"turn_status": "working"}, {"typing": True}, {"subagents": [SimpleNamespace(status="working")]}],
    ids=["turn", "typing", "sub-agent"],
)
async def test_a_session_that_gets_busy_while_its_checkpoint_is_saved_is_not_restarted(
    change: dict[str, object], monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    terminal = Terminal(monkeypatch)
    terminal.on_save = lambda: vars(terminal.body).update(change)
    assert await terminal.order() == 0


async def test_two_orders_are_one_restart_and_a_day_has_only_a_few(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    terminal = Terminal(monkeypatch)
    assert [await terminal.order(2) for _ in range(RESTARTS_MAX + 1)] == [*range(1, RESTARTS_MAX + 1), RESTARTS_MAX]


@pytest.mark.parametrize("by_agent", [False, True])
async def test_a_checkpoint_has_only_a_persons_words_without_secrets_and_ends_with_clear(
    tmp_path: Path, by_agent: bool
) -> None:
    store = CheckpointStore(tmp_path / "checkpoints")
    watcher = SimpleNamespace(
        database=SimpleNamespace(read=lambda *_: None), scan_once=returning(), state_of=lambda _: None
    )
    checkpoints = Checkpoints(store, watcher, NO_JOURNAL, int, lambda: True, lambda _: by_agent, Later())
    checkpoints._observe(HookEvent("claude", USER_PROMPT, "ana", 0, text=f"Log in with password={CANARY}"))
    await checkpoints.save(("claude", "ana"), "context")
    stored = str(store.read("claude", "ana", 0))
    assert ("Log in" in stored, CANARY in stored) == (not by_agent, False)
    checkpoints._observe(HookEvent("claude", SESSION_START, "ana", 0, reason="clear"))
    assert store.read("claude", "ana", 0) is None


def test_only_checkpoints_are_pruned(tmp_path: Path) -> None:
    store = CheckpointStore(tmp_path)
    store.write("claude", "ana", Checkpoint(goal="Fix it."))
    (tmp_path / "notes.txt").touch()
    store.prune(0, keep=0)
    assert os.listdir(tmp_path) == ["notes.txt"]


def test_a_hand_over_takes_only_a_persons_messages_for_prompts(monkeypatch: pytest.MonkeyPatch) -> None:
    said = [SimpleNamespace(text="Fix it.", by_person=True), SimpleNamespace(text="Push it.", by_person=False)]
    monkeypatch.setattr("node.limits.checkpoints.checkpoint.messages_in", lambda _: said)
    assert [row.text for row in with_messages([Row(Kind.PROMPT, text="two messages")])] == ["Fix it."]


def test_a_denied_call_is_handed_over_without_its_secret() -> None:
    call = SimpleNamespace(call_id="1", tool="Bash", subject=f"login password={CANARY}")
    rows = [SimpleNamespace(calls=[call], results=[SimpleNamespace(call_id="1", verdict="deny")])]
    [denied] = with_denied_calls(Checkpoint(), rows, redact).denied
    assert ("login" in denied, CANARY in denied) == (True, False)


@pytest.mark.parametrize(
    ("is_on", "change", "why"),
    [(False, {}, "is off"), (True, {"task": "one"}, "a delegated task"), (True, {"status": "ended"}, "it has ended")],
)
async def test_an_order_says_why_a_session_has_no_restart(
    is_on: bool, change: dict[str, object], why: str, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    terminal = Terminal(monkeypatch)
    terminal.restarts.checkpoints.is_on = lambda: is_on
    vars(terminal.body).update(change)
    assert why in await terminal.restarts.order("claude", "ana")
    assert await terminal.order(0) == 0


async def test_a_terminal_that_its_session_has_left_is_not_restarted(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    terminal = Terminal(monkeypatch)
    terminal.on_save = lambda: setattr(terminal.restarts.host.terminals.local()[0], "id", "another")
    assert await terminal.order() == 0


async def test_the_checkpoint_of_a_hand_over_names_a_denied_call_without_its_secret(tmp_path: Path) -> None:
    transcript = Claude("ana")
    transcript.prompt("Fix it.")
    transcript.denied(transcript.call("Bash", {"command": f"login password={CANARY}"}))
    position = SimpleNamespace(helper=False, path=str(transcript.write(tmp_path)))
    watcher = SimpleNamespace(database=SimpleNamespace(read=lambda *_: position), state_of=lambda _: None)
    store = CheckpointStore(tmp_path / "checkpoints")
    checkpoints = Checkpoints(store, watcher, NO_JOURNAL, int, lambda: True, lambda _: False, Later())
    await checkpoints.save(("claude", "ana"), "quota", hands_over=True)
    [denied] = store.read("claude", "ana", 0).denied
    assert ("login" in denied, CANARY in denied) == (True, False)


async def test_in_a_persons_own_terminal_a_restart_is_a_command_that_has_the_goal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    terminal = Terminal(monkeypatch)
    terminal.restarts.host.terminals.local = list
    terminal.restarts.checkpoints.store = CheckpointStore(tmp_path / "it's here")
    said = await terminal.restarts.order("claude", "ana")
    script = f'claude() {{ printf %s "$1"; }}; {said.partition("there: ")[2]}'
    ran = await trio.run_process(["sh", "-c", script], capture_stdout=True)
    assert b'The user\'s first prompt: "Fix it."' in ran.stdout
    assert terminal.restarted == 0
