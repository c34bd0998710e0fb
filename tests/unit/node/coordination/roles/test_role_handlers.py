"""Who may bind, free and see roles."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from mesh.base.errors import PeerFault, Refused, Usage
from node.base.messages.roles import ROLE_MESSAGES, BindingRow, BindOrder
from node.base.peers.purposes import PURPOSE_ROLES
from node.base.peers.rights import RightSettings
from node.coordination.roles.address import Address, Holder, resolve_untrusted
from node.coordination.roles.bindings import Binding
from node.coordination.roles.caller import folder_of
from node.coordination.roles.feature import party_of
from node.coordination.roles.handlers import RoleHandlers
from node.coordination.roles.orders import Orders, ask_machine
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import bindings_file
from node.sessions.feature import FLEET
from tests.support.fakes.desks import Desk


@pytest.fixture
def handlers(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> RoleHandlers:
    monkeypatch.setattr("node.coordination.roles.orders.read_compiled", lambda _: {"rules": [{"role": "deploy"}]})
    return RoleHandlers(desk.node, desk.roles, Orders(desk.roles, desk.node, SimpleNamespace(local=list)))


def bound(desk: Desk) -> list[tuple[str, str]]:
    return [(one.role, one.session) for one in bindings_file(desk.home.roles_file).state]


@pytest.mark.parametrize(
    "args", [{"session": "bob"}, {"folder": "/"}, {"check": True}, {"role": "deploy"}, {"role": "user"}], ids=str
)
async def test_an_agent_binds_only_itself_and_no_role_with_rights(
    desk: Desk, handlers: RoleHandlers, args: dict[str, object]
) -> None:
    ana, _ = desk.session("ana"), desk.session("bob")
    with pytest.raises(Refused):
        await handlers.bind(desk.call(ana, **{"role": "impl", **args}))
    await handlers.bind(desk.call(ana, role="docs"))
    assert bound(desk) == [("docs", "ana")]


async def test_an_agent_sheds_no_role_that_a_rule_names_and_frees_none_of_another(
    desk: Desk, handlers: RoleHandlers
) -> None:
    ana, bob = desk.session("ana"), desk.session("bob")
    await handlers.bind(desk.call(desk.person, role="deploy", session="ana"))
    await handlers.bind(desk.call(bob, role="docs"))
    for act, by, role in ((handlers.free, ana, "deploy"), (handlers.bind, ana, "impl"), (handlers.free, bob, "deploy")):
        with pytest.raises(Refused):
            await act(desk.call(by, role=role))
    await handlers.free(desk.call(bob, role="docs"))
    assert bound(desk) == [("deploy", "ana")]


@pytest.mark.parametrize(
    ("role", "speaks", "is_bound"), [("deploy", False, False), ("deploy", True, True), ("user", True, False)]
)
async def test_another_machine_gives_a_ruled_role_only_if_it_may_speak(
    desk: Desk, handlers: RoleHandlers, role: str, speaks: bool, is_bound: bool
) -> None:
    desk.session("ana")
    desk.rights = RightSettings(speakers=[desk.mini.node] if speaks else [])
    _, incoming = await desk.open_from(desk.mini, PURPOSE_ROLES, ROLE_MESSAGES.encode(BindOrder(role, "", "ana")))
    await handlers.orders.serve(incoming)
    assert bool(bound(desk)) == is_bound


async def test_no_folder_gets_a_reserved_role(desk: Desk, handlers: RoleHandlers) -> None:
    with pytest.raises(Refused, match="reserved"):
        await handlers.orders.bind_folder(Address("user"), str(desk.folder))


async def test_an_agent_learns_no_title_or_folder_of_another_project(desk: Desk, handlers: RoleHandlers) -> None:
    ana, eve = desk.session("ana"), desk.session("eve", "blog")
    desk.node.get(FLEET).rows = lambda: [{"node": ana.node, "session": "ana", "project": "shop", "title": "canary"}]
    await desk.roles.bind(Binding("impl", "shop", 0, folder="/canary"), "person")
    for show in (handlers.agents, handlers.list):
        assert "canary" in str(await show(desk.call(ana)))
        assert "canary" not in str(await show(desk.call(eve)))


async def test_an_unknown_agent_is_nobody_and_a_session_cannot_name_its_folder(desk: Desk) -> None:
    ana = desk.session("ana")
    with pytest.raises(Refused, match="not known to this node"):
        await party_of(desk.node, desk.call(replace(ana, session="eve")))
    call = desk.call(replace(ana, project="blog"))
    assert await party_of(desk.node, call) == ana
    assert not call.may_read("blog")
    states = [SimpleNamespace(cwd=f"/{name}", body=SimpleNamespace(session=name)) for name in ("ana", "bob")]
    desk.watcher.listed = lambda: states
    assert folder_of(desk.node, ana, {"cwd": "/bob"}) == folder_of(desk.node, ana, {"from_session": "bob"}) == "/ana"


async def test_a_machine_has_only_so_many_roles(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.coordination.roles.service.BINDINGS_MAX", 1)
    desk.session("ana")
    await desk.roles.bind(Binding("impl", "shop", 0, "codex", "ana"), "person")
    with pytest.raises(Refused, match="roles already"):
        await desk.roles.bind(Binding("docs", "shop", 0, folder="/docs"), "person")
    assert bound(desk) == [("impl", "ana")]


async def test_a_call_is_not_taken_for_that_of_an_idle_session(desk: Desk) -> None:
    ana = desk.session("ana")
    desk.running[0] = replace(desk.running[0], in_turn=False)
    with pytest.raises(Refused, match="not known to this node"):
        await party_of(desk.node, desk.call(ana))


def test_a_role_in_two_repositories_of_one_name_is_no_address() -> None:
    holders = [Holder("node", "laptop", "codex", mark, "shop", role="impl", repository=mark) for mark in ("r1", "r2")]
    with pytest.raises(Usage, match="several repositories"):
        resolve_untrusted("impl@shop", holders)


async def test_a_delegated_task_gets_no_role(desk: Desk, handlers: RoleHandlers) -> None:
    task = Party("task", desk.roles.node, "laptop", task="own", project="shop")
    with pytest.raises(Refused, match="a delegated task has no role"):
        await handlers.bind(desk.call(task, role="docs"))
    assert bound(desk) == []


@pytest.mark.parametrize("reply", [BindingRow("no role!", "shop", 1, "codex", "bob", ""), BindOrder("impl", "", "bob")])
async def test_another_machines_answer_has_only_bindings_of_valid_roles(desk: Desk, reply: object) -> None:
    arrivals = desk.network.join(desk.mini.node).incoming(PURPOSE_ROLES.numbers)

    async def answer() -> None:
        channel = (await arrivals.receive()).channel
        await channel.send(ROLE_MESSAGES.encode(reply))
        await channel.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        with pytest.raises(PeerFault, match="invalid answer about roles"):
            await ask_machine(desk.node.channels, desk.mini, BindOrder("impl", "", "bob"))


async def test_an_answer_about_roles_is_not_carried_out_as_an_order(desk: Desk, handlers: RoleHandlers) -> None:
    desk.session("ana")
    row = BindingRow("impl", "shop", 1, "codex", "ana", "")
    _, incoming = await desk.open_from(desk.mini, PURPOSE_ROLES, ROLE_MESSAGES.encode(row))
    with pytest.raises(PeerFault, match="no request about roles"):
        await handlers.orders.serve(incoming)
    assert bound(desk) == []


async def test_the_call_of_a_new_thread_waits_until_its_terminal_is_known(
    desk: Desk, autojump_clock: trio.testing.MockClock
) -> None:
    """After ``/clear`` only the terminal tells which of the server's roles is the thread's."""
    desk.session("ana")
    await desk.roles.bind(Binding("impl", "shop", 0, "codex", "ana", process="1 1"), "person")
    bob, looks = desk.session("bob"), [True, True, False]
    desk.watcher.is_unplaced = lambda *_: looks.pop(0)
    assert (await party_of(desk.node, desk.call(bob))).session == "bob"
    assert not looks
