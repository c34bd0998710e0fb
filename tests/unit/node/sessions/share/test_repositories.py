"""A share covers one repository, and only a machine that may change shares does."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.errors import PeerFault
from node.base.home.paths import Home
from node.base.messages.share import SESSIONS_MAX, SHARE_MESSAGES, AskIndex, Declined, Done, IndexAnswer, SharedSession
from node.base.operations.call import Call
from node.base.projects.owners import Name
from node.sessions.share import client, handlers, index_source, projects
from node.sessions.share.handlers import ShareHandlers
from node.sessions.share.index_source import Source
from node.sessions.share.lessons import LessonSharing
from node.sessions.share.levels import shared_sessions
from node.sessions.share.projects import Projects
from node.sessions.share.server import ShareServer
from node.sessions.share.table import Share
from tests.fuzz.targets.share import BODY
from tests.support.fakes.records import FakeMesh
from tests.support.fakes.terminals import AGENT, DESK, MINI, arriving, cause_of

SHARE = Share(bytes(21), "shop", DESK.owner, "ben", "detail", 0, repository="r1")
OWN, NAMESAKE = (replace(BODY, repository=identity) for identity in ("r1", "r2"))


@pytest.fixture
def known(tmp_path: Path) -> Projects:
    return Projects(Home(*[str(tmp_path)] * 3, one_folder=True), SimpleNamespace(on_reload=lambda _: None), None, None)


def test_a_share_shows_no_other_project_and_no_namesake(known: Projects):
    assert known.shared([SHARE], [OWN, NAMESAKE, replace(OWN, project="vault")]) == [OWN]
    assert shared_sessions([replace(OWN, project="vault")], {"shop": "cost"}) == []
    known._names["shop"] = Name({})
    known._names["shop"].seen = {"/a/shop": "r1", "/b/shop": "r2"}
    assert known.shared([replace(SHARE, repository="")], [OWN, NAMESAKE]) == []


async def test_a_share_opens_no_index_of_a_namesake_nor_one_that_is_hosted_here(known: Projects, monkeypatch):
    for source, is_shared in (
        (Source("/a/shop", "r1"), True),
        (Source("/b/shop", "r2"), False),
        (Source(os.devnull, ""), False),
    ):
        monkeypatch.setattr(projects, "index_source", lambda *_, found=source: found)
        assert await known.shares_index([SHARE], "shop") == is_shared


async def test_a_grant_is_not_made_for_the_index_of_a_namesake(known: Projects, monkeypatch):
    monkeypatch.setattr(index_source, "named_tree", lambda folder, _: SimpleNamespace(top=folder))
    monkeypatch.setattr(index_source, "source_at", lambda top: Source(top, top[-2:]))
    monkeypatch.setattr(index_source, "index_source", lambda *_: Source("/a/shop", "r1"))

    async def check(folder: str) -> None:
        index_source.check_grant(known.home, "shop", folder, is_in_use=True)

    assert (await cause_of(check("/r1")), await cause_of(check("/r2"))) == ("", "other_repository")


def test_lessons_without_a_repository_stay_while_a_namesake_exists(tmp_path: Path, monkeypatch):
    for found, includes in (({"/a": "r1"}, True), ({"/a": "r1", "/b": "r2"}, False)):
        monkeypatch.setattr(projects.stored_by_name, "candidates", lambda *_, all_=found: all_)
        assert projects.lessons_of_share(str(tmp_path), SHARE) == projects.Coverage("r1", includes)


def test_a_machine_without_a_reading_role_gets_no_key_for_lessons():
    mesh = FakeMesh()
    mini, desk, relay = mesh.node("mini", "ana"), mesh.node("desk", "ben"), mesh.node("relay", "ben", roles=("relay",))
    sharing = LessonSharing(mini.directory, None, SimpleNamespace(agree=lambda *_: b"key"), None)
    assert [sharing.pair_key(mini.node, reader.node) for reader in (desk, relay)] == [b"key", None]


async def test_a_viewer_or_a_restored_machine_shares_nothing_and_an_agent_asks_only_its_own_index(known, monkeypatch):
    state = SimpleNamespace(is_member=False)
    replica = SimpleNamespace(me=MINI.directory.me, members=list, may=lambda _: state.is_member)
    table = SimpleNamespace(is_restored=lambda: True, shares=lambda *_: [SHARE], is_suspended=bool)
    given = ShareHandlers(replica, None, table, None, list, list, None, known, None)
    call = Call("", {"project": "shop", "person": "ben"})
    assert await cause_of(given.share(call)) == await cause_of(given.remove(call)) == "role"
    state.is_member = True
    assert await cause_of(given.share(call)) == "restored"
    question, other = {"project": "shop", "question": "why?", "limit": 1, "node": "mini"}, replace(AGENT, project="x")
    monkeypatch.setattr(handlers, "search_index", lambda *_: pytest.fail("it was searched"))
    assert await cause_of(given.ask(Call("", question, agent=other))) == "agent_caller"
    assert await given.list_shares(Call("", {}, agent=other)) == []
    monkeypatch.setattr(handlers, "index_source", lambda *_: Source("/b/shop", "r2"))
    assert await cause_of(given.ask(Call("", question, agent=replace(AGENT, repository="r1")))) == "agent_caller"


@pytest.mark.parametrize(
    ("levels", "covered", "searches", "is_answered"),
    [
        ([1, 1], [1, 1], 1, True),
        ([0, 1], [1, 1], 0, False),
        ([1, 0], [1, 1], 1, False),
        ([1, 1], [0, 1], 0, False),
        ([1, 1], [1, 0], 1, False),
    ],
)
async def test_an_index_must_be_shared_before_and_after_its_search(levels, covered, searches: int, is_answered: bool):
    steps, searched = [], []

    async def search(request: AskIndex) -> IndexAnswer:
        searched.append(request)
        return IndexAnswer(b"{}")

    async def shares_index(*_: object) -> bool:
        return covered[len(searched)]

    async def wait_synced(_: object) -> None:
        steps.append("synced")

    def levels_for(_: object) -> dict[str, str]:
        steps.append("read")
        return {"shop": "status"} if levels[len(searched)] else {}

    journal = SimpleNamespace(record=lambda *_, **__: None)
    table = SimpleNamespace(levels_for=levels_for)
    incoming, channel = arriving(DESK, SHARE_MESSAGES.encode(AskIndex("shop", "why?", 1)))
    await ShareServer(MINI.directory, table, journal, list, search, wait_synced, shares_index).serve(incoming)
    answer = SHARE_MESSAGES.decode_untrusted(await channel.receive(), bytes_max=1 << 16)
    assert answer == (IndexAnswer(b"{}") if is_answered else Declined("not_found"))
    assert (len(searched), steps[0]) == (searches, "synced")


async def test_a_list_of_sessions_beyond_the_limit_is_refused():
    row = SHARE_MESSAGES.encode(SharedSession("status", encode(BODY)))
    post, channel = trio.open_memory_channel(SESSIONS_MAX + 2)
    for message in (*[row] * (SESSIONS_MAX + 1), SHARE_MESSAGES.encode(Done())):
        post.send_nowait(message)
    with pytest.raises(PeerFault):
        await client._receive_list(channel, DESK.member(MINI))
