"""Who gets the picture of a terminal, and whose keys reach it through a live view."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from mesh.base.errors import PeerFault
from node.base.messages.screen import SCREEN_MESSAGES, AskPicture, AskView, NoPicture, Taken, ViewKeys, ViewPaste
from node.base.operations.call import Call
from node.base.system.late_keys import PASTE_END
from node.terminals.feature import FLEET, PANES, TERMINALS
from node.terminals.picture import server, view
from node.terminals.picture.server import PictureServer
from node.terminals.picture.view import Port
from node.terminals.screen.handlers import ScreenHandlers
from tests.support.fakes.terminals import AGENT, BOX, LAPTOP, MINI, NOW_MS, SESSION, Site, arriving, cause_of, returning


def ask(site: Site, nursery: trio.Nursery, sender, request) -> Port:
    incoming, channel = arriving(sender, SCREEN_MESSAGES.encode(request))
    nursery.start_soon(PictureServer(site.panes, site.screen.guard).serve_channel, incoming)
    return Port(channel)


async def test_a_picture_needs_the_right_to_see_and_views_are_limited(site: Site, nursery, monkeypatch):
    id_ = await site.add(opener=LAPTOP)
    for request in (AskPicture(id_, 0), AskView(id_, 80, 24)):
        assert (await ask(site, nursery, BOX, request).receive()).reason == "not_named"
        assert not isinstance(await ask(site, nursery, LAPTOP, request).receive(), NoPicture)
    monkeypatch.setattr(server, "VIEWS_MAX", 0)
    assert (await ask(site, nursery, LAPTOP, AskView(id_, 80, 24)).receive()).reason == "limit"


async def test_a_view_ends_with_the_right_to_see(site: Site, nursery):
    port = ask(site, nursery, BOX, AskView(await site.add(), 80, 24))
    await port.receive()
    await wait_all_tasks_blocked()
    site.access = replace(site.access, allow="off")
    site.terminals.wake()
    await wait_all_tasks_blocked()
    assert site.screen.guard.viewers(site.screen.tty) == 0


@pytest.mark.parametrize(("sender", "age_ms", "typed"), [(LAPTOP, 0, b"yab"), (BOX, 0, b""), (LAPTOP, 5_000, b"")])
async def test_only_timely_keys_of_a_machine_that_may_type_reach_the_program(
    site: Site, nursery, sender, age_ms: int, typed: bytes
):
    port = ask(site, nursery, sender, AskView(await site.add("claude"), 80, 24))
    await port.send(ViewKeys(NOW_MS - age_ms, NOW_MS, 0, b"y", True))
    await port.send(ViewPaste(NOW_MS, NOW_MS, 0, b"a" + PASTE_END + b"\x03b", True))
    await wait_all_tasks_blocked()
    assert site.screen.typed == typed


async def test_an_agent_reads_only_screens_of_its_own_project(site: Site):
    fleet = SimpleNamespace(rows=lambda: [{"session": SESSION, "project": "vault"}], repositories=lambda _: {})
    parts = [(PANES, site.panes), (TERMINALS, site.terminals), (FLEET, fleet)]
    node = SimpleNamespace(replica=MINI.directory, get=lambda wanted: next(one for key, one in parts if key is wanted))
    handlers = ScreenHandlers(node, PictureServer(site.panes, site.screen.guard))
    for facts, cause in (({}, ""), ({"project": "vault"}, "agent_caller"), ({"session": SESSION}, "agent_caller")):
        assert await cause_of(handlers.screen(Call("", {"terminal": await site.add(**facts)}, agent=AGENT))) == cause


async def test_keys_do_not_follow_those_that_tmux_has_left_out(site: Site, nursery):
    async def leave_out_once(commands: str) -> str:
        del site.screen.write
        return "late"

    site.screen.write = leave_out_once
    port = ask(site, nursery, LAPTOP, AskView(await site.add("claude"), 80, 24))
    for keys in (b"no", b"\r"):
        await port.send(ViewKeys(NOW_MS, NOW_MS, 0, keys, True))
        await wait_all_tasks_blocked()
    assert site.screen.typed == b""


async def test_only_a_request_opens_a_view(site: Site, nursery):
    assert "no request for a picture" in (await ask(site, nursery, LAPTOP, Taken()).receive()).message


async def test_a_paste_beyond_the_limit_is_not_typed(site: Site, nursery, monkeypatch):
    monkeypatch.setattr(view, "TEXT_BYTES_MAX", 3)
    port = ask(site, nursery, LAPTOP, AskView(await site.add("claude"), 80, 24))
    for data, is_last in ((b"abc", True), (b"de", False), (b"fg", True)):
        await port.send(ViewPaste(NOW_MS, NOW_MS, 0, data, is_last))
        await wait_all_tasks_blocked()
    assert site.screen.typed == b"abc"
    while not isinstance(last := await port.receive(), NoPicture):
        pass
    assert "paste that is too long" in last.message


async def test_a_channel_that_ends_without_a_picture_is_the_fault_of_its_machine(site: Site, monkeypatch):
    terminal = site.terminals.get(await site.add())
    monkeypatch.setattr(ScreenHandlers, "_locate", lambda *_: (terminal, BOX.member(MINI)))
    monkeypatch.setattr(ScreenHandlers, "_open", lambda *_: nullcontext(SimpleNamespace(receive=returning(None))))
    with pytest.raises(PeerFault, match="sent no picture"):
        await ScreenHandlers(None, None).screen(Call("", {}))
