"""The tasks and sessions that ``open --port`` and ``put`` refuse, and the replies that they take."""

from __future__ import annotations

import pytest
import trio

from mesh.base.errors import PeerFault
from node.base.messages.reach import REACH_MESSAGES, Accepted, Piece
from node.base.operations.call import Call
from node.tasks.feature import TASKS
from node.terminals.feature import TERMINALS
from node.terminals.reach.handlers import ReachHandlers
from node.terminals.reach.remote import parse_untrusted
from tests.support.fakes.desk import refused
from tests.support.fakes.desks import Services
from tests.support.fakes.terminals import BOX, DESK, SESSION, Site, cause_of


async def test_ports_are_opened_only_for_an_unfinished_task_on_an_own_machine(site: Site):
    handlers = ReachHandlers(Services({TASKS: site, TERMINALS: site.terminals}), None, None, None)
    for worker, state, cause in ((BOX, "running", ""), (DESK, "running", "role"), (BOX, "done", "ended")):
        task = site.terminals.task(await site.add(state=state, task={"worker": worker.node}))
        with trio.fail_after(5):
            assert await cause_of(handlers.wait_until_running(Call("", {}), task)) == cause


def test_a_session_that_has_ended_takes_no_file(monkeypatch: pytest.MonkeyPatch):
    row = {"task": None, "agent": "claude", "session": SESSION, "project": "shop", "status": "working"}
    monkeypatch.setattr(ReachHandlers, "_find", lambda *_: row)
    monkeypatch.setattr(ReachHandlers, "_machine", lambda *_: BOX)
    handlers = ReachHandlers(None, None, None, None)
    assert handlers._running(Call("", {})).session == SESSION
    row["status"] = "ended"
    with refused("ended"):
        handlers._running(Call("", {}))


def test_a_message_of_another_kind_is_no_reply():
    data = REACH_MESSAGES.encode(Piece(b"a"))
    assert parse_untrusted(data, Piece) == Piece(b"a")
    with pytest.raises(PeerFault, match="does not belong here"):
        parse_untrusted(data, Accepted)
