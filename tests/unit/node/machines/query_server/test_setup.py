"""The server that another machine has opened here, and its certificate."""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.machines.certificates.orders import Certificates
from node.machines.mesh import MESH
from node.machines.query_server import setup
from node.machines.query_server.feature import QUERY_SERVER
from node.machines.query_server.setup import ServerSetup
from query.access.grant_store import Register
from tests.support.fakes.bare_node import IDLE, Fleet
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import refused
from tests.support.fakes.desks import returning


def setup_of(fleet: Fleet, monkeypatch: pytest.MonkeyPatch, *, starts: bool = True) -> tuple[Any, ServerSetup]:
    """Open a machine whose server is only pretended."""

    async def wait_started() -> None:
        pass

    node = fleet.open()
    node.parts[MESH.name] = SimpleNamespace(grants=fleet.stack.enter_context(closing(Register(node.home.grants_db))))
    node.parts[QUERY_SERVER.name] = SimpleNamespace(wait_started=wait_started)
    monkeypatch.setattr(setup, "is_served", lambda _: starts)
    monkeypatch.setattr(setup.places, "free_port", lambda: 8787)
    return node, ServerSetup(node, IDLE)


@pytest.mark.parametrize("is_changed", [False, True])
async def test_the_port_closes_with_the_last_project_unless_a_person_has_changed_it(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, is_changed: bool
) -> None:
    node, server = setup_of(fleet, monkeypatch)
    await server.open("docs.example.org", 8787, is_ordered=False)
    assert node.live.current.query_serve.port == 8787
    if is_changed:
        await node.live.edit(lambda: setup.set_setting(node.home, "query.host", "mine.example.org"))
    await server.close_if_unused()
    assert (node.live.current.query_serve is not None) == is_changed


async def test_a_server_that_does_not_start_leaves_no_port_in_the_settings(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, server = setup_of(fleet, monkeypatch, starts=False)
    with refused("start"):
        await server.open("docs.example.org", 8787, is_ordered=False)
    assert node.live.current.query_serve is None


async def test_no_certificate_is_ordered_over_plain_http(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    async def plan() -> Any:
        return SimpleNamespace(authority="http://authority.invalid")

    _, server = setup_of(fleet, monkeypatch)
    monkeypatch.setattr(server, "plan", plan)
    monkeypatch.setattr(Certificates, "order", None)
    with refused("authority"):
        await server.order("docs.example.org")


async def test_a_server_that_is_on_but_fails_is_reported_and_not_set_up_anew(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, server = setup_of(fleet, monkeypatch)
    await server.open("docs.example.org", 8787, is_ordered=False)
    node.parts[QUERY_SERVER.name].wait_started = returning("the port is taken; to fix it: free it")
    with pytest.raises(Refused, match=r"^the port is taken$"):
        await server.open("docs.example.org", 9999, is_ordered=False)
    assert node.live.current.query_serve.port == 8787


@pytest.mark.parametrize(("authority", "reason"), [("", "kept"), ("https://authority.invalid", "old_phones")])
async def test_no_certificate_is_ordered_in_place_of_a_kept_one_or_beside_the_phones_of_an_old_version(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, authority: str, reason: str
) -> None:
    _, server = setup_of(fleet, monkeypatch)
    monkeypatch.setattr(server, "plan", returning(SimpleNamespace(authority=authority)))
    monkeypatch.setattr(server, "_phone_machines", lambda: [SimpleNamespace(name="mini", is_other_revision=True)])
    monkeypatch.setattr(Certificates, "order", None)
    with refused(reason):
        await server.order("docs.example.org")
