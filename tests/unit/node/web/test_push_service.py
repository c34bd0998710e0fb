"""Which phones and addresses get notifications."""

from __future__ import annotations

import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from node.web.push import send as sending
from node.web.push import service
from node.web.push.send import Reply, Subscription, new_key, public_key
from node.web.route import Request
from tests.support.fakes.web_routes import Web

KEYS = {"p256dh": public_key(new_key()), "auth": "A" * 22}
ENDPOINT = "https://push.example.test/secret"


async def test_nothing_is_posted_to_an_address_that_is_not_public(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(*_: object, **__: object) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 443))]

    monkeypatch.setattr(trio.socket, "getaddrinfo", resolve)
    monkeypatch.setattr(sending, "open_response", lambda *_, **__: pytest.fail("it was posted"))
    with pytest.raises(Refused, match="not public"):
        await sending.send(Subscription(ENDPOINT, **KEYS), new_key(), b"{}", 60)


async def test_a_revoked_phone_gets_no_notification_that_was_waiting(
    web: Web, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    posted, waiting = [], []

    async def resolve(host: str) -> list[str]:
        return []

    async def send(subscription: Subscription, *_: object) -> Reply:
        posted.append(subscription.endpoint)
        return Reply(201)

    monkeypatch.setattr(service, "public_addresses", resolve)
    monkeypatch.setattr(service, "send", send)
    parts = SimpleNamespace(handlers=SimpleNamespace(tokens=web.tokens, listed=list), push_by=lambda *_: None)
    node: Any = SimpleNamespace(get=lambda feature: parts, home=SimpleNamespace(tokens_dir=tmp_path), warnings=[])
    nursery: Any = SimpleNamespace(keep_running=lambda *_: None, start_soon=lambda *work: waiting.append(work))
    push, phones = service.WebPush(node, nursery), [await web.pair(), await web.pair()]
    for phone in phones:
        await push.subscribe(
            Request(phone, phone.rights, {"endpoint": ENDPOINT + phone.id, **KEYS}, (), web.operations)
        )
    await web.tokens.revoke(phones[0].id)
    for work, *args in waiting:
        await work(*args)
    assert posted == [ENDPOINT + phones[1].id]
