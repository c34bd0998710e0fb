"""What ``terminal new`` refuses to open, and what it takes back."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import trio

from node.base.operations.call import Call
from node.terminals.new import NewHandler
from tests.support.fakes.terminals import AGENT, MINI, Site, cause_of


class Tasks:
    """Takes requests, which then wait for a person for ever."""

    def __init__(self, site: Site) -> None:
        self.context, self.open = site.context, []
        self.asking = trio.Event()

    async def start(self, request):
        self.open.append(request.node)
        task = SimpleNamespace(key=request.node, final=False, not_sent=())
        return SimpleNamespace(task=task, untracked=(), notes=())

    async def watch(self, key):
        self.asking.set()
        yield await trio.sleep_forever()

    async def cancel(self, key) -> None:
        self.open.remove(key)


def handler(site: Site, tasks: object = None) -> NewHandler:
    tasks = tasks or SimpleNamespace(context=site.context, start=lambda _: pytest.fail("a terminal was asked for"))
    return NewHandler(MINI.directory, tasks, site.terminals, site.host, list, lambda: "claude")


async def test_no_terminal_outside_a_sandbox_is_opened_for_an_agent_or_in_place_of_a_sandboxed_one(site: Site, nursery):
    site.host.nursery, new = nursery, handler(site).new
    assert await cause_of(new(Call("", {}, agent=AGENT))) == "agent_caller"
    assert await cause_of(new(Call("", {"auto": True}))) == "sandbox"
    assert await cause_of(new(Call("", {"auto": True, "node": "box"}))) == "sandbox"
    assert await cause_of(new(Call("", {}), isolated=True)) == "sandbox"
    assert await cause_of(new(Call("", {"node": "desk"}))) == "other_person"
    assert site.host.launched == []
    assert [(await new(Call("", {})))["terminal"]] == site.host.launched


async def test_a_request_is_withdrawn_when_its_caller_goes(site: Site, monkeypatch):
    monkeypatch.setattr("node.terminals.new.not_sent_notes", lambda _: ())
    tasks = Tasks(site)
    async with trio.open_nursery() as caller:
        caller.start_soon(handler(site, tasks).new, Call("", {"node": "box"}))
        await tasks.asking.wait()
        assert tasks.open
        caller.cancel_scope.cancel()
    assert not tasks.open
