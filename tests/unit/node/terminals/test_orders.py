"""Orders for terminals: who may give them, and what is fetched before a copy goes."""

from __future__ import annotations

from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import PeerFault, Refused, Unreachable, Usage
from node.base.messages.terminals import TERMINAL_MESSAGES, OrderDone, ResultTaken
from node.base.messages.transfer import ResultChunk
from node.base.operations.call import Call
from node.tasks.state.result import ResultHeader
from node.tasks.state.task import REQUESTED
from node.terminals import fetch_changes, handlers, orders
from node.terminals.copies import Copies
from node.terminals.handlers import OrderHandlers
from node.terminals.orders import Orders, order_for
from tests.support.fakes.desk import refused
from tests.support.fakes.terminals import AGENT, BOX, DESK, LAPTOP, MINI, Site, arriving, cause_of, nothing, returning

TREE = {"tree": "a" * 40}


async def send(site: Site, sender, order, *more) -> list[object]:
    """Send an order as another machine, and return the replies."""
    incoming, channel = arriving(sender, TERMINAL_MESSAGES.encode(order))
    for message in more:
        await channel.send(TERMINAL_MESSAGES.encode(message))
    await Orders(site.terminals, site.host, returning(OrderDone())).serve(incoming)
    incoming.channel.close_nowait("")
    replies = []
    while data := await channel.receive():
        replies.append(TERMINAL_MESSAGES.decode_untrusted(data, bytes_max=1 << 16))
    return replies


def commands(site: Site, worktrees=None) -> OrderHandlers:
    def no_task(text: str):
        raise Usage("no such task")

    tasks = SimpleNamespace(
        context=site.context, task=no_task, results=None, submitted_by=lambda *_: False, json=lambda task: {}
    )
    return OrderHandlers(site.terminals, Orders(site.terminals, site.host, None), tasks, worktrees, MINI.records, None)


async def add_sent_copy(site: Site) -> str:
    """Store both tasks of a copy that this machine has sent to itself."""
    id_ = await site.add(opener=MINI, spec=TREE)
    task = site.terminals.task(id_)
    await site.context.store.put(replace(task, key=replace(task.key, side=REQUESTED)))
    return id_


async def test_each_order_needs_its_right(site: Site, nursery):
    site.host.nursery = nursery
    others, own = await site.add(opener=LAPTOP), await site.add("claude")
    for act in ("rename", "kill", "rm", "restart", "collect"):
        assert (await send(site, BOX, order_for(others, act, "new")))[0].reason == "not_named"
    assert (await send(site, BOX, order_for(own, "restart", force=True)))[0].reason == "not_named"
    assert site.host.killed == []
    assert await send(site, BOX, order_for(own, "kill")) == [OrderDone()]
    assert site.host.killed == [own]


async def test_only_a_machine_that_opens_terminals_unasked_settles_a_copy(site: Site):
    id_ = await site.add()
    assert (await send(site, DESK, order_for(id_, "waits")))[0].reason == "role"
    for act in ("dismiss", "branch"):
        assert (await send(site, LAPTOP, order_for(id_, act)))[0].reason == "policy"
    site.access = replace(site.access, allow="mine")
    assert await send(site, LAPTOP, order_for(id_, "branch")) == [OrderDone()]


async def test_another_persons_machine_starts_no_agent_by_an_answer(site: Site):
    site.access = replace(site.access, allow="mine")
    with refused("role"):
        site.terminals.check_opens_unasked(DESK.node)


async def test_changes_go_only_to_the_sender_of_the_tree_and_count_as_fetched_once_it_has_them(
    site: Site, tmp_path: Path, monkeypatch
):
    @asynccontextmanager
    async def open_changes(context, task):
        (tmp_path / "result").write_bytes(b"work")
        with (tmp_path / "result").open("rb") as file:
            yield file.fileno(), ResultHeader("b" * 40, "", "", "", frozenset(), 0)

    monkeypatch.setattr(orders, "open_changes", open_changes)
    id_ = await site.add(spec=TREE)
    collect = order_for(id_, "collect")
    assert (await send(site, LAPTOP, collect, ResultTaken()))[0].reason == "usage"
    assert (await send(site, BOX, collect, OrderDone()))[0] == ResultChunk(0, b"work")
    assert not site.terminals.task(id_).terminal.fetched
    await send(site, BOX, collect, ResultTaken())
    assert site.terminals.task(id_).terminal.fetched


async def test_an_agent_ends_neither_a_persons_terminal_nor_a_work_tree(site: Site, nursery):
    site.host.nursery, removed = nursery, []

    async def remove(path, force):
        removed.append(path)
        return SimpleNamespace(kept=None, copy=None)

    given = commands(site, SimpleNamespace(find=Path, remove=remove))
    id_ = await site.add(cwd=b"/trees/used/src")
    for work in (
        given.kill(Call("", {"terminal": id_}, agent=AGENT)),
        given.remove(Call("", {"terminal": id_}, agent=AGENT)),
        given.cancel(None, Call("", {"task": id_}, agent=AGENT)),
        given.remove(Call("", {"terminal": "/trees/free", "worktree": True}, agent=AGENT)),
    ):
        assert await cause_of(work) == "agent_caller"
    assert await cause_of(given.remove(Call("", {"terminal": "/trees/used", "worktree": True}))) == "in_use"
    await given.close_all(Call("", {"plan": True}))
    assert (site.host.killed, removed) == ([], [])
    await given.remove(Call("", {"terminal": "/trees/free", "worktree": True}))
    assert removed == [Path("/trees/free")]


async def test_a_copy_whose_changes_cannot_be_fetched_is_not_removed(site: Site, monkeypatch):
    async def fetch(*_: object) -> None:
        raise Unreachable("the link broke")

    monkeypatch.setattr(handlers, "fetch_changes", fetch)
    site.host.remove = lambda *_, **__: pytest.fail("the copy was removed")
    with pytest.raises(Unreachable):
        await commands(site).remove(Call("", {"terminal": await add_sent_copy(site)}))


async def test_an_undo_and_an_agent_of_another_project_fetch_and_list_nothing(site: Site, monkeypatch):
    fetched = []

    async def fetch(terminals, results, task) -> None:
        fetched.append(task.text_id)

    monkeypatch.setattr(handlers, "fetch_changes", fetch)
    given, id_, other = commands(site), await add_sent_copy(site), replace(AGENT, project="vault")
    await given.with_changes(returning({}), Call("", {"task": id_, "undo": True}))
    await given.with_changes(returning({}), Call("", {"task": id_}, agent=other))
    assert (fetched, await given.list_tasks(returning([]), Call("", {"terminals": True}, agent=other))) == ([], [])
    await given.with_changes(returning({}), Call("", {"task": id_}, agent=AGENT))
    assert fetched == [id_]


async def test_only_an_isolated_copy_becomes_a_branch(site: Site):
    copy = site.terminals.get(await add_sent_copy(site))
    with pytest.raises(Refused, match="no isolated copy"):
        await Copies(site.terminals, None, None, None).carry_out("branch", copy)


async def test_changes_are_not_received_onto_a_full_disk_or_beyond_their_limit(site: Site, monkeypatch):
    async def receive() -> str:
        incoming, channel = arriving(BOX, b"")
        for message in (ResultChunk(0, b"ab"), ResultChunk(2, b"c"), OrderDone()):
            await channel.send(TERMINAL_MESSAGES.encode(message))
        return await cause_of(fetch_changes._receive(site.context, incoming.channel, site.home / "result"))

    assert await receive() == ""
    site.free_bytes = 0
    assert (await receive(), (site.home / "result").read_bytes()) == ("disk_full", b"")
    site.free_bytes = 1 << 40
    monkeypatch.setattr(fetch_changes, "RESULT_BYTES_MAX", 1 - fetch_changes.HEAD_BYTES_MAX)
    assert await receive()


@pytest.mark.parametrize("obstacle", ["apply", "fault", ""])
async def test_a_result_is_not_given_up_during_an_apply_or_for_a_failed_collection(site: Site, monkeypatch, obstacle):
    @asynccontextmanager
    async def open_order(*_: object):
        yield SimpleNamespace(send=nothing)

    async def give_up(*_: object) -> None:
        raise Refused("it was given up", reason="given_up")

    head = ResultHeader("b" * 40, "", "", "size" * (obstacle == "fault"), frozenset(), 0)
    monkeypatch.setattr(fetch_changes, "open_order", open_order)
    monkeypatch.setattr(fetch_changes, "_receive", returning(b""))
    monkeypatch.setattr(fetch_changes, "read_result_head_untrusted", lambda *_, **__: head)
    monkeypatch.setattr(fetch_changes, "_give_up_result", give_up)
    id_ = await site.add(spec=TREE)
    if obstacle == "apply":
        site.terminals.folder(id_).mkdir()
        (site.terminals.folder(id_) / fetch_changes.NOTE).touch()
    results = SimpleNamespace(lock=trio.Lock(), applied_in=lambda _: None)
    cause = await cause_of(fetch_changes.fetch_changes(site.terminals, results, site.terminals.task(id_)))
    assert (cause == "given_up") == (not obstacle)


async def test_an_unknown_order_is_refused(site: Site):
    assert (await send(site, BOX, order_for(await site.add(), "later")))[0].reason == "kind"


@pytest.mark.parametrize(("reply", "cause"), [(OrderDone(), ""), (ResultTaken(), PeerFault.kind)])
async def test_only_its_own_reply_confirms_an_order(site: Site, monkeypatch, reply: object, cause: str):
    channel = SimpleNamespace(receive=returning(TERMINAL_MESSAGES.encode(reply)))
    monkeypatch.setattr(orders, "open_order", lambda *_: nullcontext(channel))
    assert await cause_of(Orders(site.terminals, site.host, None).send(BOX.node, order_for("a" * 26, "kill"))) == cause
