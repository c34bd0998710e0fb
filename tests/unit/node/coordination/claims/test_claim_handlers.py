"""Who may take, see and free claims, and which writes they stop."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import PeerFault, Refused, Usage
from node.base.git.command import Git
from node.base.messages.claims import CLAIM_MESSAGES
from node.coordination.claims import sentences
from node.coordination.claims.claim import Claim
from node.coordination.claims.exclusive.core import Tick
from node.coordination.claims.exclusive.handlers import ExclusiveHandlers
from node.coordination.claims.exclusive.service import Exclusive
from node.coordination.claims.handlers import ClaimHandlers
from node.coordination.claims.remote import claim_of_untrusted, claim_row
from node.coordination.claims.reported_writes import Write, writes_untrusted
from node.coordination.claims.service import Around, Claims, claims_file
from node.coordination.roles.feature import party_of
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent
from node.hooks.protocol import PERMISSION_REQUEST, PRE_TOOL_USE
from tests.support.fakes.desks import NO_JOURNAL, Desk, Later, returning
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.trees import ENVIRON, make_repository
from tests.unit.node.coordination.claims.test_exclusive_runner import WANTED, running

REPOSITORY = WANTED.repository


class Shop:
    """Two sessions in one work tree."""

    def __init__(self, desk: Desk, exclusive: Exclusive | None = None) -> None:
        self.desk, self.top = desk, desk.folder / "shop"
        for name in ("shop", "blog"):
            (desk.folder / name / ".git").mkdir(parents=True)
        self.ana, self.bob = (desk.session(name, folder=str(self.top)) for name in ("ana", "bob"))
        repositories = SimpleNamespace(known=lambda *_: REPOSITORY, key=returning(REPOSITORY))
        elsewhere = SimpleNamespace(has_any=bool, held=returning([]), listed=self._elsewhere)
        around = Around(
            desk.watcher,
            NO_JOURNAL,
            repositories,
            elsewhere,
            desk.replica.now_ms,
            desk.roles.party,
            lambda: exclusive,
            returning(exclusive),
            lambda: True,
        )
        self.claims = Claims(desk.home.claims_file, around)
        self.handlers = ClaimHandlers(self.claims, desk.roles, partial(party_of, desk.node), None, Later())

    async def _elsewhere(self) -> tuple[list[Claim], list[str]]:
        return [], []

    async def take(self, by: Party, path: str = "db", **more: object) -> Any:
        with trio.fail_after(5):
            return await self.handlers.take(self.desk.call(by, paths=[path], cwd=str(self.top), **more))

    async def write(self, by: Party, path: str = "db/a.sql") -> str:
        decision = {"writes": [[str(self.top), path, "file"]]}
        event = HookEvent(by.agent, "consult", by.session, 0, reason=PRE_TOOL_USE, call_id=path, decision=decision)
        return (await self.handlers.guard.advise(event)).verdict


async def test_a_claimed_path_is_stored_and_is_neither_claimed_nor_written_by_another(desk: Desk) -> None:
    shop = Shop(desk)
    await shop.take(shop.ana)
    assert [one.paths for one in claims_file(desk.home.claims_file).state] == [("db",)]
    for mode in ("soft", "exclusive"):
        with pytest.raises(Refused, match="db is held by session ana"):
            await shop.take(shop.bob, mode=mode)
    assert await shop.write(shop.bob) in ("ask", "deny")
    assert await shop.write(shop.ana) == "none"


async def test_an_edit_keeps_others_from_its_file_while_its_session_works(desk: Desk) -> None:
    shop = Shop(desk)
    assert await shop.write(shop.ana) == "none"
    assert await shop.write(shop.bob) in ("ask", "deny")


async def test_an_agent_claims_only_for_itself_and_only_parts_of_its_project(desk: Desk) -> None:
    shop = Shop(desk)
    for path, more in (("db", {"session": "bob"}), ("../blog/a.md", {}), (".hivemesh", {})):
        with pytest.raises(Refused) as refused:
            await shop.take(shop.ana, path, **more)
        assert refused.value.reason == "agent_caller"
    assert (await shop.take(desk.person, session="bob"))["session"] == "bob"


async def test_a_secret_in_the_reason_of_a_claim_is_not_kept(desk: Desk) -> None:
    shop = Shop(desk)
    assert CANARY not in (await shop.take(shop.ana, why=f"try password={CANARY}"))["why"]


async def test_an_agent_frees_only_its_own_claims_and_sees_only_those_of_its_project(desk: Desk) -> None:
    shop, stranger = Shop(desk), desk.session("eve", "blog")
    id_ = (await shop.take(shop.ana))["claim"]
    with pytest.raises(Refused, match="only its holder or a person"):
        await shop.handlers.free(desk.call(shop.bob, claim=id_))
    with pytest.raises(Usage, match="there is no claim"):
        await shop.handlers.free(desk.call(stranger, claim=id_))
    await shop.take(shop.bob, free=True)
    assert (await shop.handlers.listed(desk.call(stranger)))["claims"] == []
    assert len((await shop.handlers.listed(desk.call(shop.bob)))["claims"]) == 1
    await shop.handlers.free(desk.call(shop.ana, claim=id_))
    assert not shop.claims.here()


async def test_an_exclusive_claim_stands_against_the_writes_claims_and_frees_of_another(desk: Desk) -> None:
    async with running(desk.folder) as exclusive:
        shop = Shop(desk, exclusive)
        await exclusive.take(replace(WANTED, id="held"), "codex ana", 3600)
        assert await shop.write(shop.bob) in ("ask", "deny")
        with pytest.raises(Refused, match="db is held"):
            await shop.take(shop.bob)
        with pytest.raises(Refused, match="only its holder or a person"):
            await shop.handlers.free(desk.call(shop.bob, claim="held"))
        await shop.claims.free_session("codex", "bob")
        assert [one.id for one in exclusive.own()] == ["held"]


async def test_a_restored_machine_has_no_exclusive_claims_until_it_resumes(tmp_path: Path) -> None:
    async with running(tmp_path) as exclusive:
        await exclusive.take(WANTED, "first", 3600)
    async with running(tmp_path) as exclusive:
        await exclusive.refresh(REPOSITORY)
        await exclusive.runner.void()
        await exclusive.runner.handle(bytes.fromhex(REPOSITORY), Tick())
        assert exclusive.own() == []
        exclusive.runner.around = replace(exclusive.runner.around, is_restored=lambda: True)
        with pytest.raises(Refused, match="restored from a backup"):
            await exclusive.runner.handle(bytes.fromhex(REPOSITORY), Tick())


def test_another_machines_claim_outside_the_repository_is_not_read() -> None:
    row = claim_row(replace(WANTED, paths=("../db",)), 0)
    with pytest.raises(PeerFault):
        claim_of_untrusted(CLAIM_MESSAGES.encode(row), "node", "mini", 0)


def test_the_reason_of_a_claim_is_told_only_in_its_project() -> None:
    found = [(replace(WANTED, why="canary"), "db")]
    for project in ("shop", "blog"):
        text = sentences.held(found, replace(WANTED.holder, project=project), 0, asks=True)
        assert ("canary" in text) == (project == "shop")


def test_a_reported_write_outside_its_work_tree_is_left_out() -> None:
    assert writes_untrusted({"writes": [["/shop", "../a", "file"], ["/shop", "a", "file"]]}) == [Write("/shop", "a")]


async def test_a_refused_claim_displaces_none_of_its_session(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.claims.soft_claim_table.SESSION_CLAIMS_MAX", 1)
    shop = Shop(desk)
    await shop.take(shop.ana)
    await shop.write(shop.bob, "notes")
    with pytest.raises(Refused, match="db is held by session ana"):
        await shop.take(shop.bob)
    assert sorted(one.paths for one in shop.claims.table) == [("db",), ("notes",)]


async def test_a_wait_that_runs_out_names_the_holder_and_leaves_the_queue(
    desk: Desk, autojump_clock: trio.testing.MockClock
) -> None:
    shop = Shop(desk)
    for_db = partial(desk.call, paths=["db"], cwd=str(shop.top))
    await shop.handlers.take(for_db(shop.ana))
    with pytest.raises(Refused, match="db is held by session ana"):
        await shop.handlers.take(for_db(shop.bob, wait_s=1))
    assert [one.holder.session for one in shop.claims.table] == ["ana"]


async def test_an_agent_sees_no_keeper_of_another_project_and_only_a_voter_becomes_one(desk: Desk) -> None:
    top = make_repository(desk.folder / "shop", {"a": ""})
    desk.tasks.context.own_git = Git(ENVIRON, time_limit_s=30, trusted_home=False)
    async with running(desk.folder) as exclusive:
        keeper = ExclusiveHandlers(desk.node, exclusive, returning()).keeper
        with pytest.raises(Refused, match="only the keeper of its own project"):
            await keeper(desk.call(desk.session("eve", "blog"), cwd=str(top)))
        with trio.fail_after(5), pytest.raises(Refused, match="cannot be a keeper"):
            await keeper(desk.call(desk.person, cwd=str(top), node="mini"))
        assert (await keeper(desk.call(desk.session("ana"), cwd=str(top))))["node"] is None


@pytest.mark.parametrize(("verdict", "is_kept"), [("deny", False), ("ask", False), ("allow", True)])
async def test_a_call_that_did_not_run_gives_its_claim_back(desk: Desk, verdict: str, is_kept: bool) -> None:
    shop = Shop(desk)
    await shop.write(shop.ana)
    decision = {"writes": [[str(shop.top), "db/a.sql", "file"]], "verdict": verdict}
    shop.handlers.guard.observe(HookEvent("codex", PRE_TOOL_USE, "ana", 0, call_id="db/a.sql", decision=decision))
    shop.handlers.guard.observe(HookEvent("codex", "Stop", "ana", 1))
    assert bool(list(shop.claims.table)) == is_kept


async def test_a_dialog_about_a_held_file_names_its_holder_and_claims_nothing(desk: Desk) -> None:
    shop = Shop(desk)
    await shop.take(shop.ana)
    for path, is_named in (("db/a.sql", True), ("notes", False)):
        decision = {"writes": [[str(shop.top), path, "file"]]}
        event = HookEvent("claude", "consult", "bob", 0, reason=PERMISSION_REQUEST, decision=decision)
        reply = await shop.handlers.guard.advise(event)
        assert (reply.verdict, "held by session ana" in reply.text) == ("ask" if is_named else "none", is_named)
    assert [one.paths for one in shop.claims.table] == [("db",)]
