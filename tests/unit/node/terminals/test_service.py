"""Finding this machine's terminals, and the rights that are checked on the way."""

from __future__ import annotations

from dataclasses import replace

import pytest

from mesh.base.errors import Refused, Usage
from node.base.operations.caller import ProcessKey
from node.tasks.requester.agent_limits import caller_id
from node.terminals.panes import outside_terminal
from node.terminals.records import TerminalRecords, body_of
from node.terminals.rights import END, SEE, TYPE, Access
from node.terminals.terminal import NoSuchTerminal
from tests.support.fakes.terminals import AGENT, BOX, DESK, LAPTOP, MINI, SESSION, Site, cause_of, returning


async def test_a_right_is_checked_on_own_terminals_and_on_sessions_outside_them(site: Site):
    own = await site.add("claude", LAPTOP)
    site.outside = [outside_terminal(node.node, "claude", node.name, "shop") for node in (MINI, LAPTOP)]
    for id_ in (own, "session/mini"):
        assert site.panes.check(TYPE, id_, LAPTOP.node).id == id_
        with pytest.raises(Refused, match="may not see"):
            site.panes.check(SEE, id_, BOX.node)
    for id_ in ("missing", "session/missing"):
        with pytest.raises(Refused, match="only its owner's"):
            site.panes.check(SEE, id_, DESK.node)
    with pytest.raises(NoSuchTerminal):
        site.panes.check(SEE, "session/laptop", LAPTOP.node)


async def test_a_machine_that_must_ask_keeps_only_the_terminals_that_a_person_allowed(site: Site):
    unasked, allowed = await site.add(), await site.add(task={"request": bytes(16)})
    assert site.terminals.check(END, unasked, BOX.node)
    site.access = Access("mine", must_ask=frozenset({("terminals", BOX.node)}))
    assert site.terminals.check(END, allowed, BOX.node)
    with pytest.raises(Refused, match="may not"):
        site.terminals.check(END, unasked, BOX.node)


async def test_a_name_finds_one_terminal_and_for_an_agent_only_its_own(site: Site):
    own = await site.add(session=SESSION, task={"agent_caller": caller_id(site.context, AGENT)})
    assert site.terminals.find(own, AGENT).id == own
    with pytest.raises(Refused, match="that it opened"):
        site.terminals.find(own, replace(AGENT, process=ProcessKey(8, 8)))
    await site.add(session=SESSION)
    with pytest.raises(Usage, match="matches 2"):
        site.terminals.find(SESSION)


async def test_a_word_that_is_no_id_never_becomes_the_session_to_resume(site: Site):
    id_ = await site.add("claude")
    for session in (SESSION, "--dangerous"):
        await site.terminals.set_session(id_, session, running=True, working=False)
    assert site.terminals.get(id_).session == SESSION


async def test_an_ended_terminal_has_no_pane_to_type_into(site: Site):
    with pytest.raises(Refused, match="has ended"):
        await site.panes.pane(site.terminals.get(await site.add(state="done")))


async def test_a_terminal_is_published_sealed_and_without_the_secret_in_its_folder(site: Site):
    published = []

    class Records:
        def entries(self, *_: object) -> list[object]:
            return []

        async def publish(self, kind: int, key: bytes, body: bytes) -> None:
            published.append(body)

    id_ = await site.add(name="payroll", cwd=b"/secret")
    body = body_of(site.terminals.get(id_), lambda _: "masked")
    assert body.cwd == "masked"
    await TerminalRecords(site.terminals, Records(), MINI.sealer, str)._publish()
    assert b"payroll" not in published[-1]
    assert b"payroll" in LAPTOP.sealer.unseal(published[-1], MINI.node)


async def test_a_session_outside_tmux_has_no_pane(site: Site):
    terminal = outside_terminal(MINI.node, "claude", SESSION, "shop")
    assert await site.panes.pane(terminal) is site.screen
    site.panes.user_pane = returning(None)
    assert await cause_of(site.panes.pane(terminal)) == "no_pane"
