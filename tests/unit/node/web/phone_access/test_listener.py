"""The outer listener on loopback, the last uses of devices, a viewer's copy of a session, and the line for push."""

from __future__ import annotations

import socket
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, PortTaken, Refused
from node.web.phone_access.choose_address import Place
from node.web.phone_access.devices import Uses
from node.web.phone_access.feature import push_lines
from node.web.phone_access.listener import OuterListener
from node.web.phone_access.shared_session import Watched, view_of
from node.web.tokens import Ticket, TokenStore
from tests.support.fakes.phones import Authority


async def test_a_taken_port_is_named_and_used_once_it_is_free(tmp_path, nursery):
    async def serve(listener, place, certificate):
        async with listener:
            await trio.sleep_forever()

    authority = Authority(tmp_path)
    authority.issue("a.test")
    (other,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    files = {"phone_certificate": str(authority.certificate_file), "phone_key": str(authority.key_file)}
    settings = SimpleNamespace(phone_interface="lo", phone_port=other.socket.getsockname()[1], phone_host="", **files)
    listener = OuterListener(lambda: settings, read_clock, serve, lambda: True, nursery)
    with pytest.raises(PortTaken) as caught:
        await listener.open()
    assert "phone.port" in caught.value.hint
    await other.aclose()
    assert (await listener.open()).url == f"https://a.test:{settings.phone_port}/"


@pytest.mark.skipif(sys.platform != "linux", reason="other systems take packets only for an interface's own addresses")
async def test_the_listener_takes_packets_only_from_its_interface(tmp_path, nursery):
    sockets = []

    async def serve(listener, place, certificate):
        sockets.append(listener.socket)
        async with listener:
            await trio.sleep_forever()

    authority = Authority(tmp_path)
    authority.issue("a.test")
    files = {"phone_certificate": str(authority.certificate_file), "phone_key": str(authority.key_file)}
    settings = SimpleNamespace(phone_interface="lo", phone_port=0, phone_host="", **files)
    await OuterListener(lambda: settings, read_clock, serve, lambda: True, nursery).open()
    await trio.testing.wait_all_tasks_blocked()
    assert {one.getsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, 16) for one in sockets} == {b"lo\0"}


async def test_without_tls_a_device_stays_bound_to_its_address_across_a_restart(tmp_path):
    tokens, path = (
        TokenStore(tmp_path, read_clock, lambda: False, lambda *_, **__: None),
        str(tmp_path / "devices.json"),
    )
    (_, device), (_, link) = [await tokens.mint(Ticket(kind, kind)) for kind in ("device", "watch")]
    Uses(path, tokens, read_clock).record(device, "::ffff:10.7.0.2", tls=False)
    uses = Uses(path, tokens, read_clock)
    with pytest.raises(Refused, match="another address"):
        uses.record(device, "10.7.0.3", tls=False)
    uses.record(device, "10.7.0.2", tls=False)
    uses.record(device, "192.0.2.1", tls=True)
    for address in ("10.7.0.4", "10.7.0.5"):
        uses.record(link, address, tls=False)


def test_a_viewer_gets_only_listed_fields_and_all_of_them_redacted():
    secret = "ghp_" + "a1B2c3" * 6
    row = dict.fromkeys(
        ("agent", "project", "title", "branch", "model", "status", "since", "waiting_for", "doing"), secret
    )
    part = dict.fromkeys(("kind", "at", "text", "tool", "diff", "result", "ok"), secret) | {
        "input": {secret: secret},
        "agent": "CANARY",
    }
    view = str(
        view_of(
            row | {"cwd": "CANARY", "later": "CANARY"},
            [{"role": "user", "at": None, "parts": [part], "later": "CANARY"}],
            tool_output=True,
        )
    )
    assert (secret in view, "CANARY" in view) == (False, False)


def test_a_link_that_was_stored_without_the_choice_shows_no_output_of_tools():
    stored = Watched.of(SimpleNamespace(subject='["claude", "3f1c9a52", "shop"]'))
    turns = [{"role": "agent", "at": None, "parts": [{"text": "cat .env", "result": "CANARY"}]}]
    assert view_of(None, turns, stored.tool_output)["turns"][0]["parts"] == [{"text": "cat .env"}]


def test_push_replaces_only_lines_of_its_own_form():
    own = ["when inbox=any then=ntfy:https://a.test/t", "when inbox=any content=yes then=webhook:https://a.test/h"]
    others = [
        "when inbox=any then=notify",
        "when inbox=any for=1m then=ntfy:https://a.test/t",
        "when status=stuck then=ntfy:https://a.test/t",
        "deny tool=x",
    ]
    assert push_lines([*others, *own]) == own


async def test_the_listener_closes_when_its_certificate_has_expired(tmp_path, nursery, monkeypatch):
    sockets = []

    async def serve(listener, place, certificate):
        sockets.append(listener.socket)
        async with listener:
            await trio.sleep_forever()

    monkeypatch.setattr(Place, "addresses", ("127.0.0.1",))
    authority, now = Authority(tmp_path), read_clock()
    authority.issue("a.test")
    files = {"phone_certificate": str(authority.certificate_file), "phone_key": str(authority.key_file)}
    settings = SimpleNamespace(phone_interface="", phone_port=0, phone_host="", **files)
    listener = OuterListener(lambda: settings, lambda: now, serve, lambda: True, nursery)
    await listener.open()
    now = replace(now, wall_ms=now.wall_ms + 90 * 86_400_000)
    with pytest.raises(MeshError, match="expired"):
        await listener.open()
    assert [one.fileno() for one in sockets] == [-1]
