"""Who gets the picture of a terminal, and whose keys reach it through a live view."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.base.messages.screen import SCREEN_MESSAGES, AskPicture, AskView, NoPicture, ViewKeys, ViewPaste
from node.base.operations.call import Call
from node.base.system.late_keys import PASTE_END
from node.terminals.feature import FLEET, PANES, TERMINALS
from node.terminals.picture import server
from node.terminals.picture.server import PictureServer
from node.terminals.picture.view import Port
from node.terminals.screen.handlers import ScreenHandlers
from tests.fakes.terminals import AGENT, BOX, LAPTOP, MINI, NOW_MS, SESSION, Site, arriving, cause_of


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
