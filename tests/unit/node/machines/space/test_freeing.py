"""What ``self disk`` deletes and shows, and for whom."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import PeerFault
from mesh.base.names import base32
from mesh.base.ports import Incoming
from mesh.records.kinds import Role
from node.base.messages.space import SPACE_MESSAGES, DeleteFile, FreeSpace
from node.base.operations.call import Call
from node.base.storage.disk_budget import COPIES, FIXED, ONLY_COPY, OTHER, OUTPUT, Item
from node.machines.space import local
from node.machines.space.handlers import SpaceHandlers
from node.machines.space.refs import REFS, PersonsRepository
from node.tasks.feature import TASKS
from tests.support.fakes.bare_node import Fleet, call, listed, replies_to, trust
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.channels import FakeNetwork
from tests.support.fakes.desk import AGENT, refused


class Keeper:
    """Some stored items, by their keys."""

    totals = SimpleNamespace(used_bytes=0, budget_bytes=0, limit_bytes=0, free_bytes=0)
    paused = nullcontext

    def __init__(self, items: list[Item]) -> None:
        self.items = {item.key: item for item in items}

    async def list_all(self) -> list[Item]:
        return list(self.items.values())

    async def ended_terminals(self) -> list[Item]:
        return []

    async def delete(self, items: list[Item]) -> None:
        for item in items:
            del self.items[item.key]


@pytest.fixture(autouse=True)
def _without_repositories(monkeypatch: pytest.MonkeyPatch) -> None:
    async def none(*_: object) -> list[Any]:
        return []

    monkeypatch.setattr(local, "tidy_stores", none)
    monkeypatch.setattr(local.LocalSpace, "_repositories", none)


def space_of(node: Any, items: list[Item]) -> tuple[SpaceHandlers, Keeper]:
    context = SimpleNamespace(
        now_ms=lambda: 100,
        store=SimpleNamespace(recent=lambda _: []),
        mirrors=SimpleNamespace(folder=Path("/repos")),
        directory=node.replica,
        undo_dir=node.home.undo_dir,
        discarding=trio.Lock(),
    )
    node.parts[TASKS.name] = SimpleNamespace(space=(keeper := Keeper(items)), context=context)
    return SpaceHandlers(node, None), keeper


async def test_only_what_was_listed_and_chosen_is_deleted(fleet: Fleet) -> None:
    items = [
        Item("chosen", COPIES, "shop", 1, 10, ONLY_COPY),
        Item("made since the list", COPIES, "shop", 1, 60, ONLY_COPY),
        Item("of another project", COPIES, "blog", 1, 10, ONLY_COPY),
        Item("of another kind", OUTPUT, "shop", 1, 10, ONLY_COPY),
        Item("in use", COPIES, "shop", 1, 10, FIXED),
        Item("a database", OTHER, "shop", 1, 10, ONLY_COPY),
    ]
    space, keeper = space_of(fleet.open(), items)
    await space.free(call(chosen=[COPIES], project="shop"))
    assert list(keeper.items.values()) == items
    await space.free(call(chosen=[COPIES], project="shop", before_ms=50))
    assert list(keeper.items.values()) == items[1:]


@pytest.mark.parametrize("sender", ["trusted", "closed", "must ask", "viewer"])
async def test_another_machine_deletes_only_if_it_could_open_a_shell(fleet: Fleet, sender: str) -> None:
    mini = fleet.machine("mini", roles=Role.VIEWER if sender == "viewer" else Role.MEMBER)
    settings = f'terminals.allow = "{"off" if sender == "closed" else "mine"}"\n'
    node = fleet.open(settings=settings + f"must_ask.terminals = {listed(mini)}\n" * (sender == "must ask"))
    await trust(node, mini)
    cache = f"/repos/{base32(node.replica.me.owner)}/shop"
    space, keeper = space_of(
        node, [Item("copy", COPIES, "shop", 1, 10, ONLY_COPY), Item(cache, "repositories", "", 1, 10, 0)]
    )
    for request in (FreeSpace((COPIES,), "", 50), DeleteFile("shop", b".env", True)):
        *_, end = await replies_to(space.serve, mini, SPACE_MESSAGES, request)
        assert bool(end.refusal) == (sender != "trusted")
    assert set(keeper.items) == (set() if sender == "trusted" else {"copy", cache})


async def test_an_agent_sees_no_project_and_nobody_asks_another_persons_machine(fleet: Fleet) -> None:
    fleet.machine("bens", owner=fleet.ben)
    space, _ = space_of(fleet.open(), [Item("copy", COPIES, "secret", 1, 10, ONLY_COPY)])
    assert "secret" in str(await space.show(call()))
    assert "secret" not in str(await space.show(Call("self.disk", {}, agent=AGENT)))
    with refused("other_person"):
        await space.show(call(machine="bens"))


def test_only_the_refs_of_forgotten_tasks_can_be_freed() -> None:
    refs = [f"{REFS}{name}" for name in ("a" * 26, "b" * 26, f"job/{'c' * 26}/line")]
    repository = PersonsRepository(None, Path("/shop/.git"), "shop", dict.fromkeys(refs, "0" * 40))
    assert repository.of_forgotten_tasks({"b" * 26}) == refs[:1]


async def test_deleting_a_file_takes_only_the_owners_caches_of_its_project(fleet: Fleet) -> None:
    node = fleet.open()
    own = f"/repos/{base32(node.replica.me.owner)}"
    places = ((f"{own}/shop", "shop"), (f"{own}/blog", "blog"), ("/repos/bens/shop", "shop"))
    space, keeper = space_of(node, [Item(key, "repositories", project, 1, 10, 0) for key, project in places])
    await space._local.answer(DeleteFile("shop", b".env", True))
    assert list(keeper.items) == [f"{own}/blog", "/repos/bens/shop"]


async def test_a_machine_that_refuses_to_delete_fails_the_command(fleet: Fleet, nursery: trio.Nursery) -> None:
    mini, node, network = fleet.machine("mini"), fleet.open(), FakeNetwork()
    there, keeper = space_of(fleet.open(mini), [Item("copy", COPIES, "shop", 1, 10, ONLY_COPY)])

    async def take(incoming: Incoming) -> None:
        nursery.start_soon(there.serve, incoming)

    network.join(mini.node).take = take
    node.linked.add(mini.node)
    node.channels = network.join(fleet.founder.node)
    with refused("policy"):
        await space_of(node, [])[0].free(call(chosen=[COPIES], machine="mini", before_ms=50))
    assert list(keeper.items) == ["copy"]


async def test_a_reply_is_not_served_as_a_request(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    space, _ = space_of(fleet.open(), [])
    *_, end = await replies_to(space.serve, mini, SPACE_MESSAGES, FreeSpace((COPIES,), "", 0))
    with pytest.raises(PeerFault, match="request is invalid"):
        await replies_to(space.serve, mini, SPACE_MESSAGES, end)
