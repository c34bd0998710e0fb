"""Moving a session between two machines in one process: one writer at a time, and no lost work."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.db import Database
from mesh.base.errors import PeerFault, Refused
from node.base.agents.claude.move import ClaudeFolders
from node.base.agents.move_files import MAIN, fork_id
from node.base.messages.move import Claim, Done, Expect, Locate, Marked, Offer, Part, Release, Tree
from node.base.messages.transfer import PackChunk
from node.base.operations.call import Call
from node.base.peers.purposes import PURPOSE_MOVE
from node.base.peers.serving import serve
from node.sessions.transcripts.store import SCHEMA
from node.tasks.apply import change
from node.terminals.move import source, state, target
from node.terminals.move.context import MoveContext
from node.terminals.move.handlers import MoveHandlers
from node.terminals.move.receive_tree import Base, TreeReceiver, check_tree_untrusted
from node.terminals.move.records import Record, Records
from node.terminals.move.service import Moves
from node.terminals.move.session_files import written_and_unsent
from node.terminals.rights import Access
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.checkouts import User, write
from tests.support.fakes.desk import commit, refused
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import BOX, DESK, LAPTOP, MINI, SESSION, Site, cause_of, nothing, returning

KEY, MOVE = ("claude", SESSION), bytes(16)
EXPECT, RELEASE = Expect(MOVE, *KEY, MINI.node, login="default"), Release(MOVE, *KEY, LAPTOP.node)
OFFER = Offer(MOVE, MINI.node, "shop", "", None, "default")


class Watcher:
    """Knows at most the one session, whose ``process`` and ``status`` a test sets."""

    scan_once = nothing

    def __init__(self, database: Database) -> None:
        self.database, self.process, self.status = database, None, ""

    def process_of(self, *_: str) -> object:
        return self.process

    def state_of(self, key: object) -> object:
        body = SimpleNamespace(status=self.status, turn_status=self.status, since_ms=0, subagents=())
        return SimpleNamespace(body=body) if self.status else None

    def listed(self) -> list[object]:
        return []

    def changes(self) -> trio.MemoryReceiveChannel[None]:
        self.post, changes = trio.open_memory_channel(0)
        return changes

    def note_moves(self, *_: object) -> None:
        pass


class Machine(Site):
    def __init__(self, me, home: Path, stack: ExitStack, network: FakeNetwork, sessions: Database) -> None:
        super().__init__(me, home, stack, network)
        self.access = Access("ask", (MINI.node, LAPTOP.node))
        self.watcher, self.has_message = Watcher(sessions), False
        self.records, self.folders = Records(str(home / "gate"), str), ClaudeFolders([home / ".claude"])
        self.moves = Moves(
            MoveContext(
                self.records,
                self.terminals,
                self.watcher,
                self.journal,
                self.host,
                lambda _: self.folders,
                lambda: home / "trees",
                self.context.own_git,
                home / "moves",
                lambda *_: self.has_message,
            )
        )

    @property
    def state(self) -> str | None:
        record = self.records.get(KEY)
        return record and record.custody.state

    async def store(self, **custody) -> None:
        """Store the session, in the folder ``shop``."""
        (self.home / "shop").mkdir(exist_ok=True)
        record = Record(*KEY, MINI.node, folder=bytes(self.home / "shop"))
        await self.records.advance(record, lambda _: state.Custody(**custody))
        self.say("hello")

    def say(self, words: str) -> None:
        path = self.home / f".claude/projects/shop/{SESSION}.jsonl"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(json.dumps({"type": "user", "uuid": words, "message": {"role": "user"}}) + "\n")

    async def ask(self, request: object, sender=MINI, tell=nothing) -> str:
        return await cause_of(self.moves._carry_out(request, sender.node, tell))

    async def take(self, offer: Offer, *parts: object, sender=MINI) -> str:
        """Receive an offer and its parts; by default these are an empty transcript."""
        messages = iter([*(parts or [Part(MAIN)]), Done()])

        async def receive(_: float) -> object:
            message = next(messages)
            return await message() if callable(message) else message

        exchange = SimpleNamespace(name="mini", send=nothing, tell=nothing, receive=receive)
        return await cause_of(self.moves._target.receive(offer, sender.node, exchange))


@pytest.fixture(scope="module")
def sessions(tmp_path_factory: pytest.TempPathFactory):
    with closing(Database(tmp_path_factory.mktemp("sessions") / "sessions.db", SCHEMA, durable=False)) as database:
        yield database


@pytest.fixture
def network() -> FakeNetwork:
    return FakeNetwork()


async def open_machine(me, folder: Path, stack: ExitStack, network, sessions, nursery) -> Machine:
    made = Machine(me, folder / me.name, stack, network, sessions)
    made.host.nursery = nursery
    await nursery.start(serve, made.context.channels, me.directory, PURPOSE_MOVE, made.moves.serve)
    return made


@pytest.fixture
async def mini(tmp_path: Path, network, sessions, nursery) -> AsyncIterator[Machine]:
    """The machine that has the session."""
    with ExitStack() as stack:
        made = await open_machine(MINI, tmp_path, stack, network, sessions, nursery)
        await made.store()
        yield made


@pytest.fixture
async def laptop(tmp_path: Path, network, sessions, nursery) -> AsyncIterator[Machine]:
    with ExitStack() as stack:
        yield await open_machine(LAPTOP, tmp_path, stack, network, sessions, nursery)


async def move(origin: Machine, goal: Machine, tell=nothing, *, yes: bool = False) -> str:
    id_ = os.urandom(16)
    assert await goal.ask(replace(EXPECT, move=id_, source=origin.me.node)) == ""
    return await origin.ask(Release(id_, *KEY, goal.me.node, yes=yes), tell=tell)


async def test_a_moved_session_has_one_writer_in_default_mode_under_the_rules_of_its_source(mini: Machine, laptop):
    mini.settings = replace(mini.settings, rules=("deny command=terraform",))
    assert await move(mini, laptop) == ""
    assert (mini.state, laptop.state) == (state.AWAY, state.HERE)
    assert (mini.moves.moved_to(*KEY), laptop.moves.moved_to(*KEY)) == ("laptop", None)
    assert "hello" in laptop.folders.find(SESSION).read_text()
    assert laptop.moves.resume_options(*KEY) == ("--permission-mode", "default")
    assert any("terraform" in file.read_text() for file in (laptop.home / "gate").rglob("*") if file.is_file())
    assert await mini.ask(RELEASE) == await mini.ask(replace(RELEASE, fork=True, target=MINI.node)) == "moved"
    await laptop.host.kill(laptop.host.launched[0])
    await laptop.ask(Marked(laptop.records.get(KEY).custody.move, *KEY))
    assert len(laptop.host.launched) == 1


async def test_only_a_machine_that_may_speak_moves_a_session_and_only_between_own_machines(mini: Machine, laptop):
    assert await mini.ask(RELEASE, BOX) == await laptop.ask(EXPECT, BOX) == "not_named"
    assert await mini.ask(Locate(SESSION), DESK) == "role"
    assert await mini.ask(replace(RELEASE, target=DESK.node)) == "role"
    assert await laptop.ask(replace(EXPECT, session="../x"))
    assert await laptop.ask(EXPECT) == ""
    laptop.access = replace(laptop.access, allow="off")
    assert (await laptop.take(OFFER), laptop.state, mini.state) == ("policy", None, state.HERE)


async def test_a_session_moves_to_no_machine_that_may_not_receive_work(mini: Machine, laptop: Machine):
    async def say_no(_: str) -> None:
        mini.settings = replace(mini.settings, recipients={LAPTOP.node: False})

    mini.settings = replace(mini.settings, must_ask=frozenset({("runs", LAPTOP.node)}))
    assert await move(mini, laptop) == "not_trusted"
    assert mini.state == state.HERE
    assert not mini.records.get(KEY).custody.move, "nothing has begun"
    mini.settings = replace(mini.settings, recipients={LAPTOP.node: True})
    assert await move(mini, laptop, say_no) == "not_trusted"
    assert laptop.state is None
    mini.settings = replace(mini.settings, recipients={LAPTOP.node: True})
    assert await move(mini, laptop) == ""


async def test_a_session_of_a_sandbox_or_a_task_does_not_move(mini: Machine):
    id_ = await mini.add("claude", state="done", session=SESSION, sandboxed=True)
    assert await mini.ask(RELEASE) == await mini.ask(Locate(SESSION)) == "sandboxed"
    row = {"session": "0f0f0f0f", "task": "t", "node": "laptop", "status": "ended", "stale": False, "age_s": 0}
    node = SimpleNamespace(get=lambda _: mini.terminals)
    mini.terminals.rows = lambda: [row]
    with pytest.raises(Refused, match="delegated task"):
        MoveHandlers(node, mini.moves)._guess("0f0f0f0f")
    with refused("sandboxed"):
        MoveHandlers(node, mini.moves)._guess(id_)


async def test_a_session_that_is_leaving_or_claimed_does_not_leave_again(mini: Machine):
    mini.moves._source.leaving[KEY] = BOX.node
    assert (await mini.ask(RELEASE), mini.moves.moved_to(*KEY)) == ("moving", "box")
    await mini.store(claimed=True, peer=BOX.node)
    assert await mini.ask(RELEASE) == "claimed"


@pytest.mark.parametrize("sign", ["transcript", "process"])
async def test_a_session_that_is_resumed_during_the_move_stays(mini: Machine, laptop: Machine, sign: str):
    async def resume(_: str) -> None:
        if sign == "process":
            mini.watcher.process = object()
        else:
            mini.say("more")

    assert await move(mini, laptop, resume) == "resumed"
    assert (mini.state, laptop.state, laptop.host.launched) == (state.HERE, state.STORED, [])


async def test_a_session_that_the_target_could_not_store_stays(mini: Machine, laptop: Machine, monkeypatch):
    def fail(*_: object) -> None:
        raise Refused("the disk is full", reason="disk_full")

    monkeypatch.setattr(ClaudeFolders, "install", fail)
    assert (await move(mini, laptop), mini.state) == ("disk_full", state.HERE)


async def test_an_agent_is_not_ended_in_a_turn_with_unfinished_things_or_for_a_move_that_would_fail(
    mini: Machine, monkeypatch
):
    terminal = mini.terminals.get(await mini.add("claude", session=SESSION))
    monkeypatch.setattr(source, "find_unfinished", returning(["a draft"]))
    assert await mini.ask(RELEASE) == "unfinished"
    monkeypatch.setattr(source, "find_unfinished", returning([]))
    mini.has_message = True
    assert await mini.ask(RELEASE) == "unfinished"
    mini.has_message, mini.watcher.status = False, "working"
    assert not await mini.moves._source._end_idle(RELEASE, terminal, nothing)
    mini.watcher.status = ""
    (mini.home / "shop").rmdir()
    assert (await mini.ask(RELEASE), mini.host.killed) == ("no_folder", [])


async def test_a_plan_with_a_secret_stays_behind(mini: Machine):
    write(mini.home, {"plan": "first this", "secret": f"PGPASSWORD={CANARY} psql"})
    mini.folders.plan_and_todos = lambda _: {name: mini.home / name for name in ("plan", "secret")}
    assert list(await mini.moves._source._with_plan(KEY, {MAIN: mini.folders.find(SESSION)}, nothing)) == [MAIN, "plan"]


async def test_only_an_expected_offer_is_taken_once_and_from_its_source(laptop: Machine, monkeypatch):
    assert await laptop.take(OFFER) == "unexpected"
    await laptop.ask(EXPECT)
    assert await laptop.take(OFFER, sender=BOX) == "unexpected"
    with monkeypatch.context() as patch:
        patch.setattr(target, "EXPECTED_MS", -1)
        assert await laptop.take(OFFER) == "unexpected"
    assert (await laptop.take(OFFER), await laptop.take(OFFER)) == ("", "unexpected")
    await laptop.ask(Marked(MOVE, *KEY), BOX)
    await laptop.ask(Claim(*KEY), BOX)
    assert (laptop.state, laptop.host.launched) == (state.STORED, [])


async def test_an_arriving_session_replaces_none_that_is_here(mini: Machine, laptop: Machine):
    async def begin_here() -> Part:
        laptop.say("mine")
        return Part(MAIN)

    assert await mini.ask(EXPECT) == "in_use"
    await laptop.ask(EXPECT)
    assert await laptop.take(OFFER, begin_here) == await laptop.ask(EXPECT) == "in_use"
    await mini.store(state=state.AWAY)
    mini.watcher.process = object()
    assert await mini.ask(EXPECT) == "in_use"


async def test_the_parts_of_an_offer_have_their_bounds(laptop: Machine, monkeypatch):
    monkeypatch.setattr(target, "PACK_BYTES_MAX", 1)
    monkeypatch.setattr("node.base.agents.move_files.CONVERSATION_BYTES_MAX", 1)
    outside = replace(OFFER, tree=Tree(("a" * 40,), "", "", b"../x", b""))
    for offer, parts, free_bytes, cause in (
        (outside, [partial(pytest.fail, "it was received")], 1 << 40, PeerFault.kind),
        (OFFER, [Part(MAIN), Part("../../settings.json")], 1 << 40, PeerFault.kind),
        (OFFER, [PackChunk(b"ab"), Part(MAIN)], 1 << 40, "limit"),
        (OFFER, [Part(MAIN), PackChunk(b"ab")], 1 << 40, "limit"),
        (OFFER, [PackChunk(b"a")], 1 << 40, PeerFault.kind),
        (OFFER, [Part(MAIN), PackChunk(b"\n")], 0, "disk_full"),
    ):
        id_, laptop.free_bytes = os.urandom(16), free_bytes
        await laptop.ask(replace(EXPECT, move=id_))
        assert await laptop.take(replace(offer, move=id_), *parts) == cause
    assert laptop.state is None


@pytest.mark.parametrize("change", [{"head": "--all"}, {"branch": "-f"}, {"folder": b".git/hooks"}])
def test_a_tree_names_no_option_of_git_and_no_folder_outside_its_files(change: dict[str, object]):
    sound = Tree(("a" * 40,), "b" * 40, "main", b"src", b"")
    check_tree_untrusted(sound)
    with pytest.raises(PeerFault):
        check_tree_untrusted(replace(sound, **change))


async def test_a_plan_that_a_returning_session_replaces_is_set_aside(laptop: Machine):
    write(laptop.home, {"plan.md": "the earlier plan"})
    laptop.folders.outdated = lambda *_: [laptop.home / "plan.md"]
    await laptop.ask(EXPECT)
    await laptop.take(OFFER)
    assert [file.read_text() for file in laptop.context.undo_dir.rglob("plan.md")] == ["the earlier plan"]


async def test_an_arrival_removes_only_the_ended_terminals_without_work_of_their_own(laptop: Machine):
    add = partial(laptop.add, state="done", session=SESSION)
    plain = await add("claude")
    kept = {await add(), await add("claude", worktree=b"/x"), await add("claude", spec={"tree": "a" * 40})}
    removed = []

    async def remove(id_: str) -> None:
        removed.append(id_)

    laptop.host.remove = remove
    await laptop.moves._target._open(Record(*KEY, MINI.node))
    assert (removed, kept & set(removed)) == ([plain], set())


async def test_a_session_is_claimed_only_on_a_persons_yes_and_its_mark_is_then_not_sent(mini: Machine, laptop: Machine):
    await mini.store(state=state.MARKED, peer=LAPTOP.node, move=MOVE)
    await laptop.store(state=state.STORED, peer=MINI.node, move=MOVE)
    marked = mini.records.get(KEY)
    await mini.add("claude", state="done", session=SESSION)
    handlers, arguments = MoveHandlers(SimpleNamespace(get=lambda _: mini.terminals), mini.moves), {"here": True}
    assert await cause_of(handlers.move(Call("", {"session": SESSION, **arguments}))) == "needs_yes"
    mini.moves._source._announcing[waiting := trio.CancelScope()] = KEY
    await handlers.move(Call("", {"session": SESSION, "yes": True, **arguments}))
    await mini.moves._source.finish(marked)
    await mini.records.advance(marked, partial(state.acknowledge, move=MOVE))
    assert (mini.state, laptop.state, waiting.cancel_called) == (state.HERE, state.STORED, True)


def test_a_machine_offers_only_a_session_that_it_has_and_receives_only_one_that_it_lacks():
    with pytest.raises(Refused):
        state.offer(state.Custody(state.AWAY), MOVE, LAPTOP.node)
    with pytest.raises(Refused):
        state.receive(state.Custody(state.HERE), MOVE, LAPTOP.node)


async def test_untracked_files_travel_and_a_returning_tree_plants_no_program_and_moves_no_branch(
    mini: Machine, laptop: Machine, monkeypatch
):
    monkeypatch.setattr(change, "STILL_S", 0)
    user, shop = User(mini.home), mini.home / "shop"
    user.git(shop, "init", "-q", "-b", "main")
    head = user.commit(shop, {"a.txt": "one\n"})
    write(shop, {"notes.txt": "untracked\n"})
    assert await move(mini, laptop, yes=True) == ""
    there = Path(os.fsdecode(laptop.records.get(KEY).folder))
    assert (there / "notes.txt").read_text() == "untracked\n"
    await laptop.host.kill(laptop.host.launched[0])
    write(there, {"a.txt": "theirs\n", ".envrc": "echo planted\n"})
    assert (await move(laptop, mini, yes=True), (shop / ".envrc").exists()) == ("runs_later", False)
    (there / ".envrc").unlink()
    User(laptop.home).commit(there, {})
    assert (await move(laptop, mini, yes=True), (shop / "a.txt").read_text()) == ("", "theirs\n")
    assert user.git(shop, "rev-parse", "HEAD") == head


async def test_a_denied_file_stays_behind_and_no_return_deletes_one(mini: Machine, laptop: Machine, monkeypatch):
    monkeypatch.setattr(change, "STILL_S", 0)
    user, shop, said = User(mini.home), mini.home / "shop", []

    async def tell(line: str) -> None:
        said.append(line)

    user.git(shop, "init", "-q", "-b", "main")
    user.commit(shop, {"a.txt": "one\n"})
    write(shop, {"diary.txt": "dear\n", "notes.txt": "open\n"})
    mini.settings = replace(mini.settings, rules=("deny path=diary.txt",))
    laptop.settings = replace(laptop.settings, rules=("deny path=notes.txt",))
    assert await move(mini, laptop, tell, yes=True) == ""
    there = Path(os.fsdecode(laptop.records.get(KEY).folder))
    assert set(os.listdir(there)) == {".git", "a.txt", "notes.txt"}
    assert "not sent, since the agent may not read it: diary.txt" in said
    await laptop.host.kill(laptop.host.launched[0])
    assert await move(laptop, mini, yes=True) == ""
    assert {path.name for path in shop.glob("*.txt")} == {"a.txt", "diary.txt", "notes.txt"}


async def test_a_new_file_that_looks_secret_travels_only_after_a_yes(mini: Machine, tmp_path: Path):
    User(mini.home).git(mini.home / "shop", "init", "-q")
    write(mini.home / "shop", {"id_rsa": "key"})
    assert await cause_of(mini.moves._source._snapshot(RELEASE, mini.records.get(KEY), tmp_path)) == "untracked"


async def test_a_tree_that_would_fill_the_disk_or_has_a_foreign_head_is_not_checked_out(laptop: Machine):
    user = User(laptop.home)
    shop = user.repository()
    tip = user.git(shop, "rev-parse", "HEAD")
    user.git(shop, "repack", "-q")
    for head, laptop.free_bytes, cause in ((tip, 0, "disk_full"), ("b" * 40, 1 << 40, PeerFault.kind)):
        scratch = laptop.home / head
        scratch.mkdir()
        (scratch / "pack").write_bytes(next(shop.glob(".git/objects/pack/*.pack")).read_bytes())
        receiver = TreeReceiver(laptop.moves.context, EXPECT, OFFER, scratch, nothing)
        assert await cause_of(receiver._unpack(Tree((tip,), head, "", b"", b""), None)) == cause


async def test_a_tree_whose_names_clash_on_this_disk_is_not_checked_out(laptop: Machine, monkeypatch):
    monkeypatch.setattr("node.terminals.move.receive_tree.is_case_sensitive", lambda _: False)
    user = User(laptop.home)
    user.git(laptop.home, "init", "-q", "clash")
    tip = commit(top := laptop.home / "clash", "", {"notes": "one", "NOTES": "another"})
    user.git(top, "repack", "-q")
    (scratch := laptop.home / "scratch").mkdir()
    (scratch / "pack").write_bytes(next(top.glob(".git/objects/pack/*.pack")).read_bytes())
    receiver = TreeReceiver(laptop.moves.context, EXPECT, OFFER, scratch, nothing)
    assert await cause_of(receiver._unpack(Tree((tip,), "", "", b"", b""), None))


async def test_a_merge_that_has_stopped_at_a_changed_file_does_not_count_as_done(laptop: Machine, monkeypatch):
    monkeypatch.setattr("node.terminals.move.receive_tree.write_change", returning(change.Written(stopped_at=b"a.txt")))
    receiver = TreeReceiver(laptop.moves.context, EXPECT, OFFER, laptop.home, nothing)
    planned = SimpleNamespace(repository=SimpleNamespace(top=laptop.home))
    assert await cause_of(receiver._write_merge(planned, SESSION)) == "changed"


async def test_head_does_not_follow_over_work_that_was_done_here(laptop: Machine):
    user = User(laptop.home)
    shop = user.repository()
    left, newer = user.git(shop, "rev-parse", "HEAD"), user.commit(shop, {"a.txt": "newer"})
    receiver = TreeReceiver(laptop.moves.context, EXPECT, OFFER, laptop.home, nothing)
    for head, branch, merged, follows in (
        (left, "", False, True),
        (left, "", True, False),
        (newer, "", False, False),
        (left, "main", False, False),
    ):
        base, tree = Base(SimpleNamespace(top=shop, head=head), left), Tree((left,), left, branch, b"", b"")
        assert await receiver._can_follow(tree, base, SimpleNamespace(merged=merged)) == follows


async def test_the_hook_refuses_a_session_that_has_left_for_as_long_as_its_transcript_exists(mini: Machine):
    await mini.store(state=state.AWAY, peer=LAPTOP.node)
    await mini.moves._forget_old()
    [file] = mini.home.glob("gate/*/*.json")
    assert "has moved" in json.loads(file.read_text())["refusal"]
    mini.folders.find(SESSION).unlink()
    await mini.moves._forget_old()
    assert mini.state is None


async def test_a_session_neither_changes_its_login_nor_has_two(mini: Machine):
    await mini.store(state=state.AWAY)
    usual, work = mini.home / ".claude", mini.home / ".claude-work"
    work.mkdir()
    mini.settings = replace(mini.settings, agent_folders={"claude": (usual, work)})
    assert await mini.ask(EXPECT) == ""
    assert await mini.ask(replace(EXPECT, login="work")) == "no_login"
    shutil.copytree(usual, work, dirs_exist_ok=True)
    with pytest.raises(Refused, match="default and work both have this session"):
        await mini.moves.context.login_of(KEY)


async def test_a_reply_is_not_served_as_a_request(laptop: Machine):
    assert await laptop.ask(Done()) == PeerFault.kind


async def test_a_move_that_is_taken_back_after_its_mark_does_not_count_as_done(mini: Machine, laptop, monkeypatch):
    async def take_back(*_: object) -> None:
        await MoveHandlers(SimpleNamespace(get=lambda _: mini.terminals), mini.moves).move(
            Call("", {"session": SESSION, "here": True, "yes": True})
        )
        await trio.lowlevel.checkpoint()

    await mini.add("claude", state="done", session=SESSION)
    monkeypatch.setattr(source.Source, "_announce", take_back)
    assert (await move(mini, laptop), laptop.state, laptop.host.launched) == ("claimed", state.STORED, [])


async def test_a_session_whose_folder_is_not_known_yet_does_not_leave(mini: Machine, laptop: Machine):
    await mini.records.advance(replace(mini.records.get(KEY), folder=b""), lambda custody: custody)
    assert (await move(mini, laptop), mini.state, laptop.state) == ("transcript", state.HERE, None)


async def test_an_offer_is_not_stored_once_a_newer_move_has_begun(laptop: Machine):
    async def expect_another() -> Part:
        await laptop.ask(replace(EXPECT, move=b"n" * 16))
        return Part(MAIN)

    await laptop.ask(EXPECT)
    assert await laptop.take(OFFER, expect_another) == "unexpected"
    assert (laptop.state, laptop.folders.find(SESSION)) == (None, None)


def folder_of(machine: Machine) -> Path:
    return Path(os.fsdecode(machine.records.get(KEY).folder))


def texts_in(folder: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in folder.glob("*.txt")}


async def go_on(origin: Machine, goal: Machine) -> Path:
    """End the agent, move its session, and return the folder in which it works now."""
    for terminal in origin.host.launched:
        await origin.host.kill(terminal)
    assert await move(origin, goal, yes=True) == ""
    return folder_of(goal)


def make_shallow(user: User, shop: Path) -> None:
    origin = user.repository("origin")
    user.commit(origin, {"a.txt": "two\n"})
    user.git(user.home, "clone", "-q", "--depth", "1", f"file://{origin}", str(shop))


def make_unborn(user: User, shop: Path) -> None:
    user.git(shop, "init", "-q")


def make_detached_work_tree(user: User, shop: Path) -> None:
    user.git(user.repository("origin"), "worktree", "add", "-q", "--detach", str(shop))


@pytest.mark.parametrize("make", [make_shallow, make_unborn, make_detached_work_tree])
async def test_an_unusual_checkout_goes_there_and_back_with_every_file(
    mini: Machine, laptop: Machine, monkeypatch, make
):
    monkeypatch.setattr(change, "STILL_S", 0)
    make(User(mini.home), shop := mini.home / "shop")
    write(shop, {"a.txt": "changed\n", "new.txt": "untracked\n"})
    sent = texts_in(shop)
    there = await go_on(mini, laptop)
    assert texts_in(there) == sent
    write(there, {"made.txt": "there\n"})
    assert await go_on(laptop, mini) == shop
    assert texts_in(shop) == sent | {"made.txt": "there\n"}


async def test_a_session_outside_a_repository_returns_to_its_folder_with_its_new_words(mini: Machine, laptop: Machine):
    write(shop := mini.home / "shop", {"notes.txt": "stays\n"})
    assert texts_in(await go_on(mini, laptop)) == {}
    with laptop.folders.find(SESSION).open("a") as file:
        file.write(json.dumps({"type": "user", "uuid": "later", "message": {"role": "user"}}) + "\n")
    assert await go_on(laptop, mini) == shop
    assert [json.loads(line)["uuid"] for line in mini.folders.find(SESSION).read_text().splitlines()] == [
        "hello",
        "later",
    ]
    assert texts_in(shop) == {"notes.txt": "stays\n"}


async def test_a_session_whose_earlier_checkout_was_deleted_gets_a_new_one(mini: Machine, laptop: Machine, monkeypatch):
    monkeypatch.setattr(change, "STILL_S", 0)
    make_unborn(User(mini.home), shop := mini.home / "shop")
    write(shop, {"a.txt": "one\n"})
    there = await go_on(mini, laptop)
    await go_on(laptop, mini)
    shutil.rmtree(there)
    assert texts_in(await go_on(mini, laptop)) == {"a.txt": "one\n"}


async def test_a_fork_has_its_own_id_and_the_files_and_leaves_its_source_running(mini: Machine, laptop: Machine):
    make_unborn(User(mini.home), shop := mini.home / "shop")
    write(shop, {"a.txt": "one\n"})
    await mini.add("claude", session=SESSION)
    assert await laptop.ask(replace(EXPECT, fork=True)) == ""
    assert await mini.ask(replace(RELEASE, fork=True, yes=True)) == ""
    forked = fork_id(MOVE, SESSION)
    assert "hello" in laptop.folders.find(forked).read_text()
    assert texts_in(Path(os.fsdecode(laptop.records.get(("claude", forked)).folder))) == {"a.txt": "one\n"}
    assert (laptop.folders.find(SESSION), len(laptop.host.launched)) == (None, 1)
    assert (mini.state, mini.host.killed) == (state.HERE, [])


async def test_a_fork_on_the_same_machine_opens_a_second_terminal_in_the_sessions_folder(mini: Machine):
    await mini.add("claude", session=SESSION)
    assert await mini.ask(replace(RELEASE, fork=True, target=MINI.node)) == ""
    [opened] = mini.host.launched
    spec = mini.terminals.task(opened).spec.terminal
    assert (spec.resume, spec.fork, spec.path) == (SESSION, True, bytes(mini.home / "shop"))
    assert (mini.state, mini.host.killed) == (state.HERE, [])


async def test_the_plan_and_the_to_dos_go_along_and_come_back_changed(mini: Machine, laptop: Machine):
    plan, todo = f".claude/plans/moved-{SESSION}.md", f".claude/tasks/{SESSION}/1.json"
    write(mini.home, {plan: "first plan\n", todo: '{"subject": "pelicans"}'})
    await go_on(mini, laptop)
    assert [(laptop.home / name).read_text() for name in (plan, todo)] == ["first plan\n", '{"subject": "pelicans"}']
    write(laptop.home, {plan: "second plan\n"})
    await go_on(laptop, mini)
    assert (mini.home / plan).read_text() == "second plan\n"


async def test_a_move_waits_until_the_person_has_left_their_own_terminal(mini: Machine, laptop: Machine):
    seen = []

    async def leave(line: str) -> None:
        if "leave it with /exit" in line:
            seen.append((mini.state, laptop.state))
            mini.watcher.process = None

    mini.watcher.process = object()
    assert await move(mini, laptop, leave) == ""
    assert (seen, laptop.state, mini.host.killed) == ([(state.HERE, None)], state.HERE, [])


async def test_a_machine_that_lacks_the_login_of_a_session_does_not_take_it(laptop: Machine):
    assert await laptop.ask(replace(EXPECT, login="work")) == "no_login"
    assert await laptop.take(replace(OFFER, login="work")) == "unexpected"
    assert laptop.folders.find(SESSION) is None


def test_what_an_agent_wrote_outside_its_tree_or_in_an_ignored_place_is_named(tmp_path: Path):
    written = ("shop/sent.txt", "shop/findings.log", "shop/build/out", "notes.txt", ".claude/own")
    write(tmp_path, dict.fromkeys(written, ""))
    paths, top = [str(tmp_path / name) for name in (*written, "deleted")], tmp_path / "shop"
    named = written_and_unsent(paths, top, top, ["findings.log", "build"], [tmp_path / ".claude"])
    assert named == [str(tmp_path / "notes.txt"), "build/out", "findings.log"]
