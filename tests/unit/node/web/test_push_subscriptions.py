"""A phone's subscription across restarts, its end and its renewal."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node.web.push import service
from node.web.push.send import Reply, Subscription
from node.web.route import Request
from tests.support.fakes.web_routes import Web
from tests.unit.node.web.test_push_service import ENDPOINT, KEYS


@pytest.mark.parametrize("status", [404, 410])
async def test_one_that_has_ended_is_forgotten_and_named_until_the_page_renews_it(
    web: Web, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    posted: list[str] = []
    waiting: list[Any] = []

    async def resolve(host: str) -> list[str]:
        return []

    async def send(subscription: Subscription, *_: object) -> Reply:
        posted.append(subscription.endpoint)
        return Reply(status)

    def start() -> service.WebPush:
        parts = SimpleNamespace(handlers=SimpleNamespace(tokens=web.tokens, listed=list), push_by=lambda *_: None)
        node: Any = SimpleNamespace(get=lambda feature: parts, home=SimpleNamespace(tokens_dir=tmp_path), warnings=[])
        nursery: Any = SimpleNamespace(keep_running=lambda *_: None, start_soon=lambda *work: waiting.append(work))
        return service.WebPush(node, nursery)

    def request(**args: object) -> Request:
        return Request(phone, phone.rights, args, (), web.operations)

    monkeypatch.setattr(service, "public_addresses", resolve)
    monkeypatch.setattr(service, "send", send)
    phone, push = await web.pair(), start()
    first = await push.subscribe(request(endpoint=ENDPOINT, **KEYS))
    assert await start().show(request()) == first, "the key and the subscription outlast a restart"
    work, *args = waiting.pop()
    await work(*args)
    assert posted == [ENDPOINT]
    for one in (push, restarted := start()):
        assert (await one.show(request()))["service"] is None
        assert ["its subscription has ended" in warning for warning in one.warnings()] == [True]

    assert await restarted.subscribe(request(endpoint=f"{ENDPOINT}2", renewed=True, **KEYS)) == first
    assert (restarted.warnings(), waiting) == ([], []), "a renewal shows no notification"
