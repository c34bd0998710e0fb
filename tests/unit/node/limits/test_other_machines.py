"""What other machines and agents may change and learn of rules, reports and spending."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused
from node.base.config.shared_rules import SharedRules, short_hash
from node.base.messages.everywhere import Allowance, RulesBody, SharedLine
from node.base.messages.report import REPORT_MESSAGES, ReportItem, ReportRequest
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.purposes import PURPOSE_REPORT
from node.base.peers.rights import SHARED_RIGHTS, RightSettings
from node.limits.everywhere.merge import Told, bodies, by_date, merged, read_rules_untrusted
from node.limits.everywhere.service import Everywhere
from node.limits.report.handlers import ReportHandler
from node.limits.spend.handlers import SpendHandlers
from node.limits.spend.task_sessions import TaskSessions
from node.tasks.state.task import WORKED
from node.terminals.feature import TERMINALS
from tests.support.fakes.desks import NO_JOURNAL, Desk, returning


@pytest.mark.parametrize("sender", ["speaks", "member", "another person's"])
def test_only_a_machine_that_may_speak_ends_a_rule_or_raises_a_limit(desk: Desk, sender: str) -> None:
    state = SharedRules().with_line("00000000", "deny tool=Bash")
    count = bytes.fromhex(short_hash(by_date("limit")))
    body = RulesBody(
        (SharedLine(bytes(4), "deny tool=Read"),), tuple(map(bytes.fromhex, state.lines)), (), (Allowance(count, 9),)
    )
    author = desk.bens if sender == "another person's" else desk.mini
    desk.rights = RightSettings(speakers=[desk.mini.node] * (sender == "speaks"))
    pages = SimpleNamespace(directory=desk.replica, read=lambda: [(author, {b"\0": body})])
    everywhere = Everywhere("", state, pages, desk.node.live, NO_JOURNAL, list)
    everywhere._read()
    after = merged(state, everywhere._published, desk.replica.me.node, 1)
    assert ("deny tool=Bash" in after.texts, "deny tool=Read" in after.texts) == (sender != "speaks", author.mine)
    assert everywhere.granted("limit") == 9 * (sender == "speaks")
    assert not any(one.ends for one in bodies(after, everywhere._published, 1).values())


def test_a_rule_that_has_ended_does_not_come_back_from_a_machine_that_was_away() -> None:
    state = SharedRules().with_line("00000000", "deny tool=Bash")
    assert (
        merged(state.without(list(state.lines), 1), {b"away": Told(state.lines, may_brake=True)}, b"me", 2).texts == []
    )


@pytest.mark.parametrize("is_trusted", [False, True])
async def test_a_report_has_a_sessions_words_only_for_a_trusted_machine(desk: Desk, is_trusted: bool) -> None:
    desk.rights = RightSettings(must_ask=frozenset((right, desk.lab.node) for right in SHARED_RIGHTS))
    handler = SimpleNamespace(node=desk.node, answer=returning([ReportItem(1, "done", said="canary")]))
    channel, incoming = await desk.open_from(
        desk.mini if is_trusted else desk.lab, PURPOSE_REPORT, REPORT_MESSAGES.encode(ReportRequest(0))
    )
    await ReportHandler.serve(handler, incoming)
    assert (b"canary" in await channel.receive()) == is_trusted


def test_a_report_tells_of_no_task_of_another_person(desk: Desk) -> None:
    for member in (desk.mini, desk.bens):
        task = SimpleNamespace(key=SimpleNamespace(side=WORKED, requester=member.node, attempt=1))
        context = SimpleNamespace(store=SimpleNamespace(find={"one": [task]}.get))
        desk.node.services[TERMINALS] = SimpleNamespace(context=context, member=desk.replica.member, present_key=bytes)
        assert (ReportHandler._task(SimpleNamespace(node=desk.node), "one") is task) == member.mine


@pytest.mark.parametrize("case", ["own", "another person's", "variables", "earlier task removed"])
def test_the_transcript_of_a_task_is_shown_only_if_it_is_own_and_had_no_variables(
    case: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.limits.spend.task_sessions.earlier_tasks", lambda *_: [])
    agent = SimpleNamespace(continues=b"gone" if case == "earlier task removed" else None)
    task = SimpleNamespace(
        key=SimpleNamespace(requester=b""), spec=SimpleNamespace(agent=agent, env=("KEY",) * (case == "variables"))
    )
    sessions = TaskSessions(SimpleNamespace(is_mine=lambda _: case != "another person's"), None, None)
    assert sessions._shows_text(task) == (case == "own")


async def test_an_agent_sees_the_spending_only_of_its_project() -> None:
    class SummedError(Exception):
        """Carries the project whose use is summed up."""

    def sums(by: str, since_ms: int, project: str | None) -> None:
        raise SummedError(project)

    handlers = SimpleNamespace(
        ledger=SimpleNamespace(book=returning(), sums=sums), exchange=SimpleNamespace(fetch_unlinked_now=returning())
    )
    with pytest.raises(SummedError, match="shop"):
        await SpendHandlers.spend(
            handlers, Call("", {"since_ms": 0}, agent=CallingAgent(ProcessKey(1, 1), project="shop"))
        )
    with pytest.raises(Refused, match="only its own project"):
        await SpendHandlers.spend(handlers, Call("", {"since_ms": 0}, agent=CallingAgent(ProcessKey(1, 1))))


def test_no_line_that_allows_is_taken_from_another_machine() -> None:
    lines = (SharedLine(bytes(4), "allow tool=Bash"), SharedLine(bytes(4), "deny tool=Read"))
    assert read_rules_untrusted(encode(RulesBody(lines))).lines == lines[1:]


def test_another_machine_fills_neither_the_ends_nor_the_lines_beyond_their_bounds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(SharedRules, "has_room", lambda state, _: not state.lines)
    lines = {"01": ("00000000", "deny tool=Bash"), "02": ("00000000", "deny tool=Read")}
    after = merged(SharedRules(), {b"mini": Told(lines, frozenset({"03"}), may_brake=True, may_speak=True)}, b"me", 1)
    assert (after.texts, list(after.ended)) == (["deny tool=Bash"], [])
