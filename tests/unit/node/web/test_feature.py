"""How the interface is put together in a node."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused, Usage
from node.base.config.addresses import Endpoint
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.web import feature, feed, work_views
from node.web.feed import Feed
from node.web.metrics.feature import MetricHandlers
from node.web.phone_access.setup import Setup
from node.web.push import feature as push_feature
from node.web.route import Request
from node.web.tokens import Ticket
from tests.support.fakes.bare_node import IDLE
from tests.support.fakes.machines import Fleet
from tests.support.fakes.web_routes import AGENT, Web, token_of

OF_AGENT = Call("any", {}, agent=CallingAgent(ProcessKey(7, 7), project="shop"))


def node_without_links(home: Home, listen: Endpoint | None) -> Any:
    return SimpleNamespace(
        home=home,
        live=SimpleNamespace(current=SimpleNamespace(api_listen=listen)),
        journal=SimpleNamespace(record=lambda *_, **__: None),
        replica=SimpleNamespace(changes=id),
        get=lambda part: SimpleNamespace(admit=id, body=id, api=[], results=SimpleNamespace(observers=[])),
        is_restored=bool,
        handlers={},
        warnings=[],
        on_resume=[],
    )


async def test_the_token_in_the_file_is_a_scripts_and_a_restore_voids_the_stored_ones(tmp_path: Path) -> None:
    home, listeners = Home(*[str(tmp_path)] * 3, one_folder=True), []
    home.run_dir.mkdir()
    node = node_without_links(home, Endpoint("127.0.0.1", 0))
    nursery: Any = SimpleNamespace(keep_running=lambda *_: None, start_soon=lambda *work: listeners.append(work[3:]))
    tokens = (await feature._open(node, nursery)).handlers.tokens
    [(listener, entrance)] = listeners
    await listener.aclose()
    await tokens.mint(Ticket("device", "phone"))
    for resume in node.on_resume:
        await resume()
    assert tokens.listed() == [tokens.find_untrusted(home.api_token_file.read_text())]
    assert tokens.listed()[0].rights == {"read", "metrics", "work"}
    assert (entrance.accepts(token_of("device")), entrance.allows_host("10.0.0.1")) == (False, False)


async def test_a_phone_that_loses_a_right_loses_its_running_requests(tmp_path: Path) -> None:
    home = Home(*[str(tmp_path)] * 3, one_folder=True)
    web = await feature._open(node_without_links(home, None), IDLE)
    _, token = await web.handlers.tokens.mint(Ticket("device", "phone", consents=frozenset({"say"})))

    async def request() -> None:
        with pytest.raises(Refused, match="lost a right"):
            await web.server._parts.orders.while_allowed(token, trio.sleep_forever)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(request)
        await trio.testing.wait_all_tasks_blocked()
        await web.handlers.tokens.set_consents(token, {"say": False})
        await trio.testing.wait_all_tasks_blocked()
        assert not nursery.child_tasks


def test_a_link_is_not_served_in_clear_on_a_network() -> None:
    for host, is_served in (("127.0.0.1", True), ("192.168.1.5", False)):
        bound = Endpoint(host, 80)
        assert feature._entrance(bound, [bound]).accepts(token_of("watch")) == is_served


async def test_an_agent_gets_neither_other_projects_nor_the_use_of_the_fleet(monkeypatch: pytest.MonkeyPatch) -> None:
    async def recent(*_: object) -> list[Any]:
        return [SimpleNamespace(project=name, top=name, branch="main") for name in ("shop", "blog")]

    monkeypatch.setattr(work_views, "recent_uses", lambda *_: [])
    monkeypatch.setattr(work_views, "recent_projects", recent)
    monkeypatch.setattr(work_views, "project_key", id)
    node: Any = SimpleNamespace(get=id, home=SimpleNamespace(tasks_dir=""))
    rows: Any = await work_views.WorkViews(node).projects(OF_AGENT)
    assert [row["project"] for row in rows] == ["shop"]
    with pytest.raises(Refused, match="only its own project"):
        await MetricHandlers(node).metrics(OF_AGENT)


async def test_only_a_phone_subscribes_to_notifications(web: Web, tmp_path: Path) -> None:
    routes: list[Any] = []
    parts = SimpleNamespace(server=SimpleNamespace(routes=routes))
    node: Any = SimpleNamespace(get=lambda part: parts, home=SimpleNamespace(tokens_dir=tmp_path))
    push_feature._prepare(node, node)
    for token, pids, error in ((token_of("read"), (), Usage), (token_of("device"), (AGENT,), Refused)):
        with pytest.raises(error):
            await routes[1].handler(Request(token, token.rights, {}, pids, web.operations))


async def test_a_page_that_does_not_read_is_dropped_and_none_gets_the_rows_of_other_rights(
    web: Web, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    asked = [{"choices": [{"label": "use make", "quotes": ["private words"]}]}]
    row = {"kind": "proposal", "mode": "decision", "options": ["all"], "actions": [], "asked": asked}
    got: dict[str, bytes] = {}

    async def inbox(call: Call) -> None:
        for number in range(5):
            await call.event({"kind": "inbox", "inbox": [row | {"id": str(number)}]})
            await trio.sleep(1)
        await trio.sleep_forever()

    async def send(kind: str, event: bytes) -> None:
        got[kind] = event
        await trio.sleep_forever()

    monkeypatch.setattr(feed, "BACKLOG_MAX", 2)
    web.handlers["inbox"] = inbox
    events = Feed(web.operations, {})
    with trio.fail_after(100):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(events.run)
            async with trio.open_nursery() as pages:
                for kind in ("page", "device"):
                    pages.start_soon(events.listen, ["inbox"], partial(send, kind), token_of(kind).rights)
            nursery.cancel_scope.cancel()
    assert {kind: b"private words" in event for kind, event in got.items()} == {"page": True, "device": False}


async def test_a_phone_is_paired_only_through_an_own_relay_and_an_encrypted_authority(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path)
    fleet.machine("bens", "ben", roles=("relay",))
    fleet.machine("relay", roles=("relay",))
    node: Any = SimpleNamespace(
        replica=fleet.machine("laptop").directory,
        live=SimpleNamespace(current=SimpleNamespace(phone_acme_directory="http://authority.test")),
        refuse_on_relay=bool,
    )
    setup = Setup(node, node, node, node, node)
    with pytest.raises(Refused, match="no relay of yours"):
        await setup.offer(Call("dashboard.phone.way", {"via": "bens"}))
    with pytest.raises(Usage, match="must begin with https"):
        await setup.offer(Call("dashboard.phone.way", {"via": "relay", "host": "relay.test"}))
