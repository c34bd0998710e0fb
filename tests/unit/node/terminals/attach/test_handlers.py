"""Tests of the viewer's own decision about the clipboard."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from node.base.messages.attach import Enter, Entered
from node.base.operations.call import Call
from node.terminals.attach import handlers
from node.terminals.attach.handlers import AttachHandlers, may_copy
from node.terminals.attach.wire import Connector, Wire
from node.terminals.feature import PANES, TERMINALS
from node.terminals.panes import outside_terminal
from tests.support.fakes.desks import Services
from tests.support.fakes.terminals import Site, cause_of
from tests.unit.node.inbox.test_check_answer import member


def test_only_an_own_member_may_copy_and_not_from_a_sandbox() -> None:
    me, mini = member(b"a" * 16), member(b"b" * 16)
    terminal = outside_terminal(mini.node, "claude", "session", "shop")
    assert (may_copy(terminal, mini, me), may_copy(terminal, me, me)) == (True, True)
    assert not may_copy(replace(terminal, sandboxed=True), mini, me)
    for other in (None, replace(mini, mine=False), replace(mini, roles=frozenset({"worker"}))):
        assert not may_copy(terminal, other, me)


class Command(Call):
    """A command that sends some pieces of data, and then waits."""

    def __init__(self, *pieces: bytes, **args: object) -> None:
        self.events: list[dict] = []
        self._pieces = list(pieces)
        super().__init__("", {"cols": 80, "rows": 24, **args}, on_event=self.events.append)

    async def data(self) -> bytes:
        return self._pieces.pop(0) if self._pieces else await trio.sleep_forever()


def open_handlers(site: Site, *, clipboard: bool = True) -> tuple[AttachHandlers, list[Enter]]:
    """Return the handlers, and the list of requests that reach a terminal."""

    async def serve(wire: Wire, request: Enter, _: object) -> None:
        requests.append(request)
        await wire.send(Entered("", ""))

    requests: list[Enter] = []
    settings = SimpleNamespace(terminals_clipboard=clipboard, terminals_prefix="C-]")
    node = Services({PANES: site.panes, TERMINALS: site.terminals}, live=SimpleNamespace(current=settings))
    return AttachHandlers(node, None, Connector(site.terminals, None, serve)), requests


@pytest.mark.parametrize(
    ("setting", "sandboxed", "copies"), [(True, False, True), (True, True, False), (False, False, False)]
)
async def test_a_viewer_gets_the_clipboard_only_with_the_setting_and_from_a_terminal_that_may_copy(
    site: Site, setting: bool, sandboxed: bool, copies: bool
) -> None:
    served, requests = open_handlers(site, clipboard=setting)
    command = Command(terminal=await site.add(sandboxed=sandboxed))
    await served.attach(command)
    assert (requests[0].clipboard, command.events[0]["clipboard"]) == (copies, copies)


async def test_a_terminal_is_not_attached_from_inside_itself(site: Site) -> None:
    served, requests = open_handlers(site)
    id_ = await site.add()
    assert await cause_of(served.attach(Command(terminal=id_, inside=id_))) == "nested"
    assert requests == []


async def test_nothing_is_typed_of_an_input_beyond_the_limit(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handlers, "TEXT_BYTES_MAX", 3)
    served, requests = open_handlers(site)
    assert await cause_of(served.type_text(Command(b"ab", b"cd", b"", terminal=await site.add()))) == "limit"
    assert requests == []
