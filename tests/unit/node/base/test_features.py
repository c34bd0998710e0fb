"""Opening and loading features: their order, and what a failure leaves behind."""

from __future__ import annotations

from contextlib import asynccontextmanager
from dataclasses import MISSING, fields
from types import SimpleNamespace

import pytest
import trio.testing

from mesh.base.errors import OurFault, Unreachable
from node.base import features
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import unfilled


@pytest.fixture
def node() -> Node:
    """A node without a mesh, which the features here do not use."""
    return Node(*[None] * sum(one.default is one.default_factory is MISSING and one.init for one in fields(Node)))


def late(monkeypatch, opener, **more) -> Feature:
    """Declare a feature that is loaded by name."""
    monkeypatch.setattr(features, opener.__name__, opener, raising=False)
    return Feature(opener.__name__, f"{features.__name__}:{opener.__name__}", **more)


async def test_the_loops_of_a_feature_end_before_an_earlier_one_is_closed(node):
    seen = []

    @asynccontextmanager
    async def open_store(node, nursery):
        yield "store"
        seen.append("store closed")

    async def loop():
        try:
            await trio.sleep_forever()
        finally:
            seen.append(f"loop with {node.get(store)} ended")

    store = Feature("store", open_store)
    async with node.open([store, Feature("user", lambda node, nursery: nursery.keep_running("user", loop))]):
        await trio.testing.wait_all_tasks_blocked()
    assert seen == ["loop with store ended", "store closed"]


async def test_calls_at_the_same_time_load_a_feature_once_with_its_needs_and_extensions(node, monkeypatch):
    opened = []

    def open_roles(node, nursery):
        opened.append("roles")

    async def open_mail(node, nursery):
        await trio.lowlevel.checkpoint()
        opened.append("mail")
        return []

    async def send(call):
        return call, list(node.get(mail))

    def open_commands(node, nursery):
        node.get(mail).append("extended")
        return SimpleNamespace(send=send)

    mail = late(monkeypatch, open_mail, needs=(late(monkeypatch, open_roles),))
    commands = late(monkeypatch, open_commands, extends=mail, operations=(Operation("mail.send", "send", "allowed"),))
    async with node.open([mail, commands]):
        assert node.find(mail) is None
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(node.load, mail)
            assert await node.handlers["mail.send"]("call") == ("call", ["extended"])
    assert opened == ["roles", "mail"]


async def test_a_feature_whose_extension_fails_leaves_no_loop_and_is_loaded_anew(node, monkeypatch):
    running, errors = [], [OurFault("the disk is full")]

    async def loop():
        running.append(1)
        try:
            await trio.sleep_forever()
        finally:
            running.pop()

    async def open_base(node, nursery):
        nursery.keep_running("base", loop)
        await trio.lowlevel.checkpoint()
        return "base"

    def extend(node, nursery):
        if errors:
            raise errors.pop()

    base = late(monkeypatch, open_base)
    async with node.open([base, Feature("extension", extend, extends=base)]):
        with pytest.raises(OurFault):
            await node.load(base)
        await trio.testing.wait_all_tasks_blocked()
        assert (node.find(base), running) == (None, [])
        assert await node.load(base) == "base"
        await trio.testing.wait_all_tasks_blocked()
        assert running == [1]


async def test_a_load_under_way_may_start_its_loops_while_the_node_closes(node, monkeypatch, nursery):
    opening, closing = trio.Event(), trio.Event()

    async def open_mail(node, loops):
        opening.set()
        await closing.wait()
        await trio.testing.wait_all_tasks_blocked()
        loops.keep_running("mail", trio.sleep_forever)
        return "mail"

    mail = late(monkeypatch, open_mail)
    async with node.open([mail]):
        nursery.start_soon(node.load, mail)
        await opening.wait()
        closing.set()
    assert node.find(mail) == "mail"


async def test_a_node_that_closes_loads_nothing_more(node, monkeypatch):
    def open_mail(node, loops):
        pytest.fail("it was opened")

    @asynccontextmanager
    async def open_hooks(node, loops):
        yield
        with pytest.raises(Unreachable, match="stopping"):
            await node.load(mail)

    mail = late(monkeypatch, open_mail)
    async with node.open([Feature("hooks", open_hooks), mail]):
        pass


async def test_no_feature_is_loaded_from_the_files_of_another_version(node, monkeypatch):
    def open_mail(node, nursery):
        return "mail"

    mail = late(monkeypatch, open_mail)
    monkeypatch.setattr("node.base.supervisor.is_replaced", lambda: True)
    async with node.open([mail]):
        with pytest.raises(OurFault, match="replaced"):
            await node.load(mail)


def test_a_limit_that_no_feature_has_filled_refuses():
    with pytest.raises(OurFault, match="cannot be checked"):
        unfilled()
