"""What a reached limit holds and ends, and who lifts it."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio
from trio.testing import MockClock

from mesh.base.clock import Now
from node.base.agents.catalog import GATE
from node.base.agents.transcript import Kind
from node.base.operations.caller import ProcessKey
from node.base.storage.checksummed import read_object
from node.hooks.event import HookEvent
from node.hooks.gate.pauses import EVERY_SESSION, LIMITS
from node.limits.budgets import act_on_sessions
from node.limits.budgets.act_on_sessions import Acts
from node.limits.budgets.limit_lines import Subject
from node.limits.budgets.meter import Meter
from node.limits.budgets.overspending import REPLIES_MAX, Overspending
from node.limits.budgets.questions import Questions
from node.limits.budgets.sandboxes import Sandboxes
from node.limits.budgets.service import Budgets
from node.limits.budgets.stopped_turns import StoppedTurns
from node.limits.budgets.stored_state import Memory
from node.limits.pauses import PAUSES
from node.limits.spend.use import Used
from tests.support.fakes.desks import NO_JOURNAL, Desk, Later, returning

ANA = Subject("claude", "ana", "shop")


class Limits:
    """The limits of a machine on which the session ``ana`` has spent $5."""

    def __init__(self, desk: Desk, line: str) -> None:
        self.line, self.used, self.ended, self.granted, gate_dir = line, Used(5_000_000, 9), [], [], desk.home.gate_dir
        ledger = SimpleNamespace(
            catch_up=returning(),
            period=lambda *_: self.used,
            session=lambda *_: self.used,
            task=lambda _: self.used,
            bounds_ms=lambda _: (0, 1 << 46),
            since=lambda *_: Used(),
        )
        body = SimpleNamespace(agent="claude", session="ana", project="shop", key=ANA[:2])
        self.watcher = SimpleNamespace(
            listed=lambda: [SimpleNamespace(alive=True, body=body)],
            has_transcript=lambda *_: True,
            running=list,
            announce=bool,
            evidence=lambda *_: SimpleNamespace(seen=SimpleNamespace(turn_ms=0)),
        )
        self.memory = Memory(gate_dir, "boot")
        meter = Meter(ledger, lambda _: {}, self.memory, lambda: Now(1 << 40, 0))
        everywhere = SimpleNamespace(binds_others=bool, grant=self._grant)
        acts = SimpleNamespace(
            pauses=desk.pauses,
            turns=SimpleNamespace(has_paused_goal=lambda _: False),
            journal=NO_JOURNAL,
            announce=max,
            nursery=Later(),
            end=self._end,
        )
        sandboxes = SimpleNamespace(outdated={}, tasks=list, waiting=list, copy_pauses=bool, copy_reached=bool)
        questions = Questions(desk.asked, meter, self.memory, desk.pauses, everywhere, self.watcher, b"me", bool)
        self.budgets = Budgets(
            gate_dir,
            ledger,
            self.watcher,
            meter,
            self.memory,
            sandboxes,
            acts,
            questions,
            None,
            bool,
            StoppedTurns(gate_dir, self.watcher, self.memory),
        )
        self.budgets.use([line])

    async def _end(self, subject: Subject, reason: str) -> None:
        self.ended.append(subject.session)

    async def _grant(self, key: str, bound: int) -> None:
        self.granted.append(bound)

    async def verdict(self, line: str = "") -> str:
        event = HookEvent(
            "claude", "count", "ana", 0, transcript="/t", tool_input={"lines": [line or self.line], "project": "shop"}
        )
        return (await self.budgets.count(event)).verdict

    async def look(self) -> None:
        await self.budgets._look()
        await self.budgets.acts.nursery.run()


async def test_a_reached_limit_holds_calls_tasks_jobs_and_restarts(desk: Desk) -> None:
    limits = Limits(desk, "limit usd=5 per=day then=pause")
    task = SimpleNamespace(text_id="one", spec=SimpleNamespace(agent=SimpleNamespace(agent="claude"), project="shop"))
    assert await limits.verdict() == "deny"
    assert limits.budgets.why_wait(task)[1] == limits.budgets.reached_limit("shop") == limits.line
    assert "is reached" in limits.budgets.veto("claude", "ana")
    await limits.look()
    assert [one["rule"] for one in read_object(f"{desk.home.gate_dir}/{LIMITS}")["reached"]] == [limits.line]
    assert not limits.ended
    limits.used = Used(1)
    assert await limits.verdict() == "allow"
    await desk.pauses.pause("claude", "ana", "hold", "")
    assert limits.budgets.veto("claude", "ana") == "it is paused"


@pytest.mark.parametrize(
    "used",
    [Used(shrunk=True), Used(missing=True), Used(trouble="the disk is full"), None],
    ids=["shrunk", "missing", "behind", "none"],
)
async def test_a_count_that_may_be_too_low_lets_no_call_pass(
    desk: Desk, used: Used | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.limits.budgets.service.FIRST_COUNT_S", 0)
    limits = Limits(desk, "limit usd=5 per=session then=pause")
    limits.used, limits.watcher.has_transcript = used or Used(), lambda *_: used is not None
    assert await limits.verdict() == "deny"


async def test_only_an_own_line_ends_a_session_and_only_once_it_is_reached(desk: Desk) -> None:
    limits = Limits(desk, "limit usd=6 per=session then=end")
    await limits.verdict("limit usd=1 per=session then=end")
    await limits.look()
    assert not limits.ended
    limits.used = Used(6_000_000)
    for _ in range(2):
        await limits.look()
    assert limits.ended == ["ana"]


@pytest.mark.parametrize("answer", ["no", "yes", "yes elsewhere"])
async def test_a_yes_allows_one_further_amount_and_is_passed_on_only_if_it_was_given_here(
    desk: Desk, answer: str
) -> None:
    limits = Limits(desk, "limit usd=5 per=day then=pause")
    await limits.verdict()
    await limits.look()
    [proposal] = desk.asked.open.values()
    await (proposal.settle_remote if answer == "yes elsewhere" else proposal.settle)(answer != "no")
    assert await limits.budgets.stopped.take_yes(ANA[:2]) is None
    if answer != "no":
        await proposal.wake(answer == "yes")
        assert [await limits.budgets.stopped.take_yes(ANA[:2]) is None for _ in range(2)] == [False, True]
    assert (await limits.verdict(), bool(limits.granted)) == ("deny" if answer == "no" else "allow", answer == "yes")
    limits.used = Used(10_000_000)
    assert await limits.verdict() == "deny"


def test_an_agent_sees_no_limit_that_counts_other_projects(desk: Desk) -> None:
    budgets = Limits(desk, "limit usd=5 per=day then=pause").budgets
    assert (len(budgets.listed(None)), budgets.listed("shop")) == (1, [])


@pytest.fixture
def acts(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> Acts:
    """Acts on an idle session in a terminal, whose input box has a draft."""
    monkeypatch.setattr(act_on_sessions, "read_input_box", returning(SimpleNamespace(text="a draft", stashed=False)))
    state = SimpleNamespace(body=SimpleNamespace(turn_status="your_turn", typing=False))
    watcher = SimpleNamespace(
        process_of=lambda *_: None, hook_state=lambda *_: state, state_of=lambda _: state, terminal_closes=bool
    )
    terminal = SimpleNamespace(id="one", name="one", agent="claude")
    host = SimpleNamespace(
        terminals=SimpleNamespace(running=lambda _: terminal),
        server=SimpleNamespace(pane=returning()),
        kill=returning(),
    )
    return Acts(
        watcher,
        host,
        None,
        desk.pauses,
        SimpleNamespace(can_interrupt=lambda *_: False),
        NO_JOURNAL,
        None,
        None,
        max,
        Later(),
    )


async def test_a_terminal_with_a_draft_is_neither_ended_nor_typed_into(
    acts: Acts, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    monkeypatch.setattr(act_on_sessions, "send_command", returning())
    monkeypatch.setattr(act_on_sessions, "TURN_S", 3)
    assert "not ended" in await acts.end(ANA, "a limit")
    assert await acts.compact(ANA) == "to compact it, type there: /compact"
    monkeypatch.setattr(act_on_sessions, "read_input_box", returning(SimpleNamespace(text="", stashed=False)))
    assert (await acts.compact(ANA), await acts.end(ANA, "a limit")) == ("compacts now", "ended")
    acts.watcher.state_of(ANA).body.turn_status = "needs_you"
    assert await acts.compact(ANA) == "to compact it, type there: /compact"


@pytest.mark.parametrize("process", ["own", "server", "shared", "no agent now"])
async def test_only_a_process_that_is_the_sessions_alone_is_signalled(
    acts: Acts, process: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    signalled = []
    monkeypatch.setattr(act_on_sessions, "send_signal", lambda pid, _: signalled.append(pid))
    monkeypatch.setattr(
        act_on_sessions, "find_agent_process", lambda *_: [ProcessKey(8 if process == "no agent now" else 7, 0)]
    )
    acts.host.terminals.running = lambda _: None
    acts.watcher.process_of = lambda *_: SimpleNamespace(
        pid=7, served=False, server=process == "server", life=SimpleNamespace(children_shared=process == "shared")
    )
    await acts.end(ANA, "a limit")
    assert signalled == [7] * (process == "own")


async def test_a_rules_pause_reaches_the_gate_of_a_task_in_its_sandbox(desk: Desk, acts: Acts) -> None:
    task = SimpleNamespace(
        key="one",
        text_id="one",
        state="running",
        spec=SimpleNamespace(agent=SimpleNamespace(agent="claude"), project="shop", terminal=None),
    )
    (gate := desk.folder / "home" / GATE / "gate").mkdir(parents=True)
    context = SimpleNamespace(store=SimpleNamespace(live=lambda _: [task]), folder_of=lambda _: desk.folder)
    row = {"agent": "claude", "session": "one", "project": "shop", "task": "one"}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(act_on_sessions, "headline", str)
        await acts.act(SimpleNamespace(row=row, trigger=SimpleNamespace(kind="pause", line="a rule", id="1")))
    Sandboxes(context, SimpleNamespace(local=list), desk.pauses, list).copy_pauses()
    assert list(read_object(f"{gate}/{PAUSES}")[EVERY_SESSION]) == ["rule:1"]


@pytest.mark.parametrize("then", ["pause", "stop"])
async def test_a_task_gets_its_reached_limit_and_is_ended_only_by_one_that_stops(desk: Desk, then: str) -> None:
    limits, counts = Limits(desk, f"limit usd=5 per=task then={then}"), []
    task = SimpleNamespace(text_id="one", spec=SimpleNamespace(agent=SimpleNamespace(agent="claude"), project="shop"))
    vars(limits.budgets.sandboxes).update(
        tasks=lambda: [task],
        tree_limits=lambda _: [],
        is_asking=lambda _: False,
        write_count=lambda _, fields: counts.append(fields),
    )
    await limits.look()
    assert ([one["rule"] for one in counts[0]["reached"]], limits.ended) == ([limits.line], ["one"] * (then == "stop"))


async def test_a_limit_in_the_tree_of_a_task_reaches_its_hook(desk: Desk) -> None:
    line, counts = "limit usd=5 per=task then=pause", []
    limits = Limits(desk, line)
    limits.budgets.use([])
    task = SimpleNamespace(text_id="one", spec=SimpleNamespace(agent=SimpleNamespace(agent="claude"), project="shop"))
    vars(limits.budgets.sandboxes).update(
        tasks=lambda: [task],
        tree_limits=lambda _: [line],
        is_asking=lambda _: False,
        write_count=lambda _, fields: counts.append(fields),
    )
    await limits.look()
    assert ([one["rule"] for one in counts[0]["reached"]], limits.ended) == ([line], [])


async def test_only_a_machine_that_controls_a_session_ends_it_for_its_spending(desk: Desk) -> None:
    overspending = Overspending(desk.asked, returning())
    for tokens in range(REPLIES_MAX + 2):
        use = {"input": tokens, "output": 0, "cache_read": 0, "cache_write": 0}
        await overspending.update([SimpleNamespace(**ANA._asdict(), **use, key=ANA[:2], subagents=())])
    assert [question.passes_words for question in desk.asked.open.values()] == [True]


def fired(kind: str) -> SimpleNamespace:
    """Make the notice of a ``when`` line about the session ``ana``."""
    row = {"agent": "claude", "session": "ana", "project": "shop", "task": None}
    return SimpleNamespace(row=row, trigger=SimpleNamespace(kind=kind, line="a rule", id="1"))


@pytest.fixture
def empty_box(acts: Acts, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(act_on_sessions, "read_input_box", returning(SimpleNamespace(text="", stashed=False)))
    monkeypatch.setattr(act_on_sessions, "headline", str)


@pytest.mark.usefixtures("empty_box")
async def test_a_line_types_compact_into_an_owned_terminal_at_the_end_of_the_turn(
    acts: Acts, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    monkeypatch.setattr(act_on_sessions, "send_command", send := AsyncMock())
    body = acts.watcher.state_of(ANA).body
    body.turn_status = "working"
    await acts.act(fired("compact"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acts.nursery.run)
        await trio.sleep(3)
        assert not send.called
        body.turn_status = "your_turn"
    assert [call.args[2] for call in send.await_args_list] == ["/compact"]


@pytest.mark.usefixtures("empty_box")
@pytest.mark.parametrize("kind", ["pause", "stop", "end"])
async def test_only_a_line_that_ends_kills_an_owned_terminal(acts: Acts, kind: str) -> None:
    acts.host.kill = AsyncMock()
    await acts.act(fired(kind))
    await acts.nursery.run()
    assert list(acts.pauses.of("claude", "ana")) == ["rule:1"]
    assert [call.args for call in acts.host.kill.await_args_list] == [("one",)] * (kind == "end")


@pytest.mark.usefixtures("empty_box")
@pytest.mark.parametrize("obeys", [False, True])
async def test_a_session_in_a_server_is_called_ended_only_once_its_turn_and_commands_are(
    acts: Acts, obeys: bool
) -> None:
    acts.turns = SimpleNamespace(can_interrupt=lambda *_: True, interrupt=AsyncMock(return_value=obeys))
    said = await acts.end(ANA, "a limit")
    acts.turns.interrupt.assert_awaited_once_with("claude", "ana", ends_commands=True)
    assert said == ("ended" if obeys else "stopped, but not ended: its agent's server did not end the turn")


@pytest.mark.usefixtures("empty_box")
async def test_of_a_session_in_a_server_only_the_window_is_signalled(
    acts: Acts, monkeypatch: pytest.MonkeyPatch
) -> None:
    signalled = []
    monkeypatch.setattr(act_on_sessions, "send_signal", lambda pid, _: signalled.append(pid))
    monkeypatch.setattr(act_on_sessions, "find_agent_process", lambda _, __, pids: [ProcessKey(pids[0], 0)])
    acts.host.terminals.running = lambda _: None
    acts.watcher.process_of = lambda *_: SimpleNamespace(pid=7, served=True)
    windows = {("claude", "ben"): 8, ("claude", "ana"): 9}
    acts.watcher.running = lambda: [SimpleNamespace(key=key, terminal_pid=pid) for key, pid in windows.items()]
    assert (await acts.end(ANA, "a limit"), signalled) == ("ended", [9])


@pytest.mark.parametrize("case", ["goal", "interrupted", "ended by itself", "idle"])
async def test_a_turn_or_goal_that_a_limit_has_cut_still_waits_when_the_limit_merely_ends(
    desk: Desk, case: str
) -> None:
    limits = Limits(desk, "limit usd=5 per=session then=pause")
    turns, event = limits.budgets.acts.turns, Kind.INTERRUPTED if case in ("interrupted", "idle") else None
    turns.has_paused_goal, turns.can_interrupt = lambda _: case == "goal", lambda *_: True
    limits.watcher.running = lambda: [SimpleNamespace(key=ANA[:2], in_turn=case not in ("goal", "idle"))]
    limits.watcher.evidence = lambda *_: SimpleNamespace(seen=SimpleNamespace(turn_ms=0, event=event))
    await limits.look()
    limits.used = Used(1)
    await limits.look()
    assert (limits.budgets.stopped.of(ANA[:2]) is not None) == (case in ("goal", "interrupted"))
    assert await limits.budgets.stopped.take_yes(ANA[:2]) is None
