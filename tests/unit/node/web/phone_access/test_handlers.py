"""Pairing phones, and making tokens and links."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import base32
from node.base.config.live import LiveSettings
from node.base.config.settings import load_settings
from node.base.home.paths import find_home
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.storage.state_file import StateFile
from node.web import tokens
from node.web.handlers import TokenHandlers
from node.web.phone_access import handlers
from node.web.phone_access.choose_address import Place
from node.web.phone_access.feature import set_push
from node.web.phone_access.handlers import LinkHandlers, Opened, PhoneHandlers, Remote
from node.web.phone_access.lan import LanListener
from node.web.phone_access.shared_session import LINK_LIFE_S_MAX, Watched, WatchRoute
from node.web.phone_access.via_relay.remote_ports import RemotePorts
from node.web.phone_access.via_relay.tunnel import Tunnel
from node.web.phone_access.ways import LanWay, RelayWay
from node.web.route import Request
from node.web.tokens import DIRECT, ON_LAN, VIA_RELAY, Ticket
from tests.support.fakes.desks import returning
from tests.support.fakes.web_routes import AGENT, Web, token_of

PLACE = Place("192.168.1.5", 8443, True, None, "192.168.1.0/24")


@pytest.fixture
def remote(web: Web, tmp_path: Path) -> Remote:
    """Has no VPN, so links are those of the loopback address."""
    settings = SimpleNamespace(
        phone_interface="none0", phone_certificate="", phone_key="", phone_port=1, stated={"phone.port"}
    )
    node: Any = SimpleNamespace(
        home=SimpleNamespace(tokens_dir=tmp_path),
        live=SimpleNamespace(current=settings),
        replica=SimpleNamespace(me=SimpleNamespace(is_mere_relay=False)),
    )
    server: Any = SimpleNamespace(tokens=web.tokens, local_url="http://localhost/")
    return Remote(node, server, node)


@pytest.fixture
def phones(remote: Remote) -> PhoneHandlers:
    @asynccontextmanager
    async def open_way(call: Call) -> AsyncIterator[Opened]:
        yield Opened(VIA_RELAY if "via" in call.args else ON_LAN, PLACE)

    async def load_setup() -> Any:
        return SimpleNamespace(open=open_way)

    return PhoneHandlers(remote, bool, load_setup)


async def pair(phones: PhoneHandlers, **args: object) -> str:
    found: Any = await phones.pair(Call("dashboard.phone", {"lan": "", **args}))
    return found["url"].partition("#code=")[2]


async def test_only_the_newest_code_pairs_and_only_with_the_rights_that_were_given(phones: PhoneHandlers) -> None:
    store = phones.remote.tokens
    first, second = await pair(phones), await pair(phones, say=True)
    assert store.take_code_untrusted(first) is None
    ticket = store.take_code_untrusted(second)
    assert ticket is not None
    assert (ticket.consents, ticket.subject, ticket.life_s) == ({"say"}, ON_LAN, 90 * 86_400)
    third = await pair(phones)
    await phones.revoke(Call("dashboard.phone.revoke", {}))
    assert store.take_code_untrusted(third) is None


async def test_no_phone_gets_full_control_through_a_relay(phones: PhoneHandlers) -> None:
    with pytest.raises(Refused, match="full control"):
        await pair(phones, via="relay", full=True)
    await phones.remote.tokens.mint(Ticket("device", "phone", subject=VIA_RELAY))
    with pytest.raises(Refused, match="full control"):
        await phones.set_rights(Call("dashboard.phone.set", {"device": "phone", "full": True}))


async def test_phones_are_few_and_revoking_takes_only_those_that_are_meant(
    phones: PhoneHandlers, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = phones.remote.tokens
    for name, way in (("phone", DIRECT), ("tablet", ON_LAN), ("watch", DIRECT)):
        await store.mint(Ticket("device", name, subject=way))
    monkeypatch.setattr(handlers, "DEVICES_MAX", 3)
    with pytest.raises(Refused, match="paired already"):
        await pair(phones)
    with pytest.raises(Usage, match="no device has"):
        await phones.revoke(Call("dashboard.phone.revoke", {"device": ""}))
    await phones.revoke(Call("dashboard.phone.revoke", {"device": "watch"}))
    code = await pair(phones)
    await phones.remote.end_way(ON_LAN)
    assert ([token.name for token in store.listed()], store.has_code(code)) == (["phone"], False)


async def test_a_listener_for_phones_takes_only_its_own_network_and_tokens(remote: Remote) -> None:
    entrance = remote.entrance(ON_LAN, PLACE, None)
    candidates = [token_of("device", way=ON_LAN), *map(token_of, ("device", "page", "script", "watch"))]
    assert list(map(entrance.accepts, candidates)) == [True, False, False, False, False]
    assert list(map(entrance.allows_client, ("192.168.1.9", "10.0.0.9"))) == [True, False]
    on_use = remote.entrance(DIRECT, Place("100.64.0.1", 80, False, None), None).on_use
    _, device = await remote.tokens.mint(Ticket("device", "phone"))
    assert on_use is not None
    on_use(device, "100.64.0.2")
    with pytest.raises(Refused, match="another address"):
        on_use(device, "100.64.0.3")


async def test_a_link_is_to_an_own_session_for_a_short_time_and_can_be_ended(
    remote: Remote, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = {"project": "shop"}

    async def show(call: Call) -> object:
        return {"agent": "claude", "session": "s", "state": state}

    async def no_projects(call: Call) -> Any:
        return {}

    links = LinkHandlers(remote, WatchRoute(list, list), show)  # type: ignore[arg-type]
    with pytest.raises(Usage, match="a link lasts"):
        await links.share(Call("share.add.watch", {"life_s": LINK_LIFE_S_MAX + 1}))
    await links.share(Call("share.add.watch", {"life_s": 60}))
    [token] = remote.tokens.listed()
    assert (token.rights, token.expires_ms, Watched.of(token).tool_output) == (
        {"watch"},
        token.created_ms + 60_000,
        False,
    )
    for project, count in (("shop", 1), ("blog", 0)):
        call = Call("share.list", {}, agent=CallingAgent(ProcessKey(7, 7), project=project))
        assert len(await links.list_shares(no_projects, call)) == count
    monkeypatch.setattr(handlers, "LINKS_MAX", 1)
    with pytest.raises(Refused, match="links already"):
        await links.share(Call("share.add.watch", {"life_s": 60}))
    await links.remove(no_projects, Call("share.remove", {"project": "shop"}))
    assert remote.tokens.listed() == []
    state["shared_by"] = "ben"
    with pytest.raises(Refused, match="only they can share it"):
        await links.share(Call("share.add.watch", {"life_s": 60}))


async def test_a_link_shows_a_person_its_one_session_without_the_output_of_tools(web: Web) -> None:
    fields = dict.fromkeys(("project", "branch", "model", "status", "since", "waiting_for", "doing", "stale"))
    rows: Any = [fields | {"agent": "claude", "session": name, "title": f"title of {name}"} for name in ("t", "s")]
    web.replies["session.turns"] = [
        {"role": "agent", "at": "", "parts": [{"tool": "Read", "text": "a", "result": "a file"}]}
    ]
    route = WatchRoute(lambda: rows, nullcontext)  # type: ignore[arg-type]
    token = token_of("watch", way=Watched("claude", "s", "shop").subject())
    with pytest.raises(Refused, match="an agent started"):
        await route.watch(Request(token, token.rights, {}, (AGENT,), web.operations))
    events = []

    async def send(event: bytes) -> None:
        events.append(event)
        viewer.cancel()

    stream: Any = await route.watch(Request(token, token.rights, {}, (), web.operations))
    with trio.CancelScope() as viewer:
        await stream.run(send)
    assert [text in events[0] for text in (b"title of s", b"Read", b"a file")] == [True, True, False]
    assert [(args["session"], args["exact"]) for args in web.args_of("session.turns")] == [("s", True)]


async def test_a_token_for_a_script_only_reads_unless_more_is_asked_for(
    web: Web, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = TokenHandlers(web.tokens, None, "")
    await made.token(Call("dashboard.token", {"name": "chart", "expires": "1h"}))
    await made.token(Call("dashboard.token", {"name": "cron", "work": True}))
    assert [("work" in token.rights, bool(token.expires_ms)) for token in web.tokens.listed()] == [
        (False, True),
        (True, False),
    ]
    monkeypatch.setattr(tokens, "TOKENS_MAX", 1)
    with pytest.raises(Refused, match="tokens of this kind"):
        await made.token(Call("dashboard.token", {"name": "further"}))
    await made.revoke(Call("dashboard.revoke", {"token": "cron"}))
    assert [token.name for token in web.tokens.listed()] == ["chart"]


async def test_the_phones_of_an_earlier_address_are_revoked(remote: Remote, tmp_path: Path) -> None:
    home, cafe = (LanWay("none0", host, "192.168.1.0/24", 1) for host in ("192.168.1.5", "192.168.1.6"))
    saved: Any = StateFile(str(tmp_path / "lan.json"), home, dict, lambda way: {})
    live: Any = SimpleNamespace(current=SimpleNamespace(phone_port=1))
    await remote.tokens.mint(Ticket("device", "phone", subject=ON_LAN))
    for way, count in ((home, 1), (cafe, 0)):
        with pytest.raises(Refused, match="does not have the address"):
            async with LanListener(remote, live, tmp_path, saved, live).open_way(way):
                pass
        assert len(remote.tokens.listed()) == count


async def test_the_phones_of_an_earlier_relay_are_revoked(remote: Remote) -> None:
    async def save(way: RelayWay) -> None:
        raise OurFault("the disk is full")

    first, second = (RelayWay("relay.test", "https://authority.test", relay) for relay in "ab")
    saved: Any = SimpleNamespace(state=first, save=save)
    valid: Any = SimpleNamespace(due_ms=lambda way: math.inf, current=None)
    await remote.tokens.mint(Ticket("device", "phone", subject=VIA_RELAY))
    for way, count in ((first, 1), (second, 0)):
        with pytest.raises(OurFault):
            async with Tunnel(remote, valid, valid, valid, saved).open(way, Call("dashboard.phone", {})):
                pass
        assert len(remote.tokens.listed()) == count


async def test_no_link_to_the_dashboard_is_made_while_the_interface_is_off(web: Web) -> None:
    with pytest.raises(Refused, match="the HTTP interface is off"):
        await TokenHandlers(web.tokens, None, "").dashboard(Call("dashboard", {}))


async def test_a_mere_relay_pairs_no_phone(phones: PhoneHandlers) -> None:
    phones.remote._directory.me.is_mere_relay = True
    phones.remote._directory.members = list
    with pytest.raises(Refused) as refused:
        await pair(phones)
    assert (refused.value.reason, phones.remote.code.secret) == ("only_relay", "")


async def test_the_secret_topic_of_a_push_is_saved_but_not_repeated(remote: Remote, tmp_path: Path) -> None:
    home = find_home(str(tmp_path), {})
    live = LiveSettings(home, load_settings(home, {}), {}, lambda *_: None)
    notices: Any = SimpleNamespace(try_line=returning(""))
    found: Any = await set_push(
        home, live, notices, remote, Call("dashboard.phone.push", {"url": "https://ntfy.test/canary"})
    )
    assert ("inbox=any" in found["rule"], "canary" in found["rule"]) == (True, False)
    assert "canary" in home.config_file.read_text()


@pytest.mark.parametrize("relay", [None, SimpleNamespace(is_in=False)])
async def test_no_port_is_opened_on_a_relay_that_has_left(remote: Remote, relay: object) -> None:
    async def order(way: RelayWay, open_port: Any) -> None:
        open_port(None)

    parts: Any = SimpleNamespace(state=None, member=lambda node: relay, due_ms=lambda way: 0, order=order)
    parts.until_ms = parts.due_ms
    way = RelayWay("relay.test", "https://authority.test", base32(bytes(16)))
    with pytest.raises(Refused, match="the relay has left the fleet"):
        async with Tunnel(remote, parts, RemotePorts(parts), parts, parts).open(way, Call("dashboard.phone", {})):
            pass
