"""Starting and continuing sessions for a page, a phone or another machine."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from node.base.messages.start import (
    AskOffer,
    ContinueTerminal,
    OfferedAgent,
    OfferedProject,
    StartInSandbox,
    StartOffer,
)
from node.base.messages.tasks import Access
from node.base.operations.call import Call
from node.terminals.start import service
from node.terminals.start.service import Starter
from tests.support.fakes.terminals import BOX, DESK, LAPTOP, MINI, SESSION, Site, cause_of, returning

OFFER = StartOffer((OfferedAgent("claude", ("opus",), "", True, False),), (OfferedProject("k", "shop", b"/shop"),), "")


class Node:
    """Notes the terminals that it is asked to open, and shows one ended session."""

    replica = MINI.directory

    def __init__(self) -> None:
        self.opened, self.row = [], {"node": "", "terminal": None, "task": None, "status": "ended"}

    def get(self, feature: object) -> Node:
        return self

    def handler(self, operation: object):
        return returning({"state": self.row, "session": SESSION, "agent": "claude"})

    async def new(self, call: Call, *, isolated: bool, ref: str):
        self.opened.append(SimpleNamespace(isolated=isolated, prompt=call.args["prompt"]))
        return {"terminal": "t", "title": ""}


@pytest.fixture
def starter(site: Site, monkeypatch) -> Starter:
    monkeypatch.setattr(service, "read_offer", returning(OFFER))
    monkeypatch.setattr(service, "recent_uses", lambda *_: [])
    return Starter(Node(), site.terminals, site.host)


async def test_another_machine_starts_only_what_is_offered_in_an_isolated_copy_if_it_need_not_ask(
    site: Site, starter: Starter
):
    wanted = StartInSandbox("k", "claude", "opus", "hello", "")
    assert await cause_of(starter._carry_out(AskOffer(), DESK.node)) == "role"
    assert await cause_of(starter.offer_of(DESK.member(MINI))) == "other_person"
    assert await cause_of(starter._carry_out(wanted, LAPTOP.node)) == "policy"
    site.access = replace(site.access, allow="mine")
    for change in ({"agent": "shell", "model": ""}, {"model": "other"}, {"project": "/etc"}):
        assert await cause_of(starter._carry_out(replace(wanted, **change), LAPTOP.node)) == "usage"
    await starter._carry_out(wanted, LAPTOP.node)
    assert [one.isolated for one in starter.node.opened] == [True]


async def test_a_phone_on_a_relay_starts_only_in_a_copy_and_its_prompt_is_no_command(starter: Starter):
    arguments = {"agent": "claude", "project": "k", "prompt": "!rm x", "by_phone": True, "sandbox": True}
    await starter.start(Call("", arguments))
    [opened] = starter.node.opened
    assert (opened.isolated, opened.prompt.startswith("!")) == (True, False)


async def test_only_an_own_ended_session_is_resumed_and_through_a_relay_none_outside_a_copy(starter: Starter):
    ended = starter.node.row
    for change, sandbox, cause in (
        ({}, True, "sandbox"),
        ({"task": "t"}, False, "usage"),
        ({"shared_by": "ben"}, False, "usage"),
        ({"status": "working"}, False, "running"),
        ({}, False, ""),
    ):
        starter.node.row = ended | change
        assert await cause_of(starter.resume(Call("", {"session": SESSION, "sandbox": sandbox}))) == cause
    assert len(starter.node.opened) == 1


async def test_continuing_needs_the_right_to_type_and_an_ended_agent(site: Site, starter: Starter, nursery):
    site.host.nursery = nursery
    isolated = {"access": Access(isolated=True)}
    copy = await site.add("claude", state="done", sandboxed=True, spec=isolated)
    for id_, sender, cause in (
        (copy, BOX, "not_named"),
        (await site.add("claude", state="done", sandboxed=True), LAPTOP, "sandbox"),
        (await site.add("claude", state="done", spec=isolated), LAPTOP, "sandbox"),
        (await site.add(sandboxed=True, spec=isolated), LAPTOP, "running"),
        (copy, LAPTOP, ""),
    ):
        assert await cause_of(starter._carry_out(ContinueTerminal(id_, "", True), sender.node)) == cause
    assert site.host.launched == [copy]


async def test_nothing_is_offered_for_a_sandbox_on_a_machine_that_has_none(starter: Starter, monkeypatch):
    monkeypatch.setattr(service, "read_offer", returning(replace(OFFER, no_sandbox="it has no bubblewrap")))
    assert (await starter.show_offer(Call("", {})))["agents"]
    assert await cause_of(starter.show_offer(Call("", {"sandbox": True}))) == "sandbox"
