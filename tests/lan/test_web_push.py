"""Web Push from a node to a stand-in service, in networks without a route out."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from tests.lan.hurried import FACTOR
from tests.lan.internet import HURRIED, open_internet
from tests.process.nodes import until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.phones import Authority, Visitor, run_in
from tests.support.fakes.push_service import HTTP_ECE, KEYS, PushService

pytestmark = pytest.mark.skipif(not HTTP_ECE.exists(), reason="needs http_ece in HIVEMESH_AGENTS")
HOST = "push.example.test"


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    authority = Authority(tmp_path_factory.mktemp("tls"))
    authority.issue("127.0.0.1", HOST)
    with open_internet(tmp_path_factory.mktemp("push")) as net:
        laptop, outside = net.host("laptop"), net.host("outside")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\ncertificate = "{authority.certificate_file}"\nkey = "{authority.key_file}"\n'
        )
        laptop.resolve({HOST: outside.address})
        laptop.up(through=HURRIED)
        files = authority.certificate_file, authority.key_file
        with (
            run_in(outside.namespace, lambda: PushService(outside.address, *files)) as service,
            run_in(laptop.namespace, lambda: PushService("127.0.0.1", *files)) as private,
        ):
            yield SimpleNamespace(laptop=laptop, outside=outside, authority=authority, service=service, private=private)
            service.shutdown()
            private.shutdown()


def link(world: SimpleNamespace, name: str) -> str:
    return world.laptop.ask("dashboard", "phone", "--name", name)["url"]


def subscribe(phone: Visitor, path: str) -> int:
    return phone.ask("/api/push", {"endpoint": f"https://{HOST}/{path}", **KEYS})[0]


def warned(world: SimpleNamespace, text: str) -> None:
    until(f"status says {text!r}", lambda: text in str(verb(world.laptop, "status")["warnings"]))


@pytest.fixture
def phone(world: SimpleNamespace) -> Iterator[Visitor]:
    yield Visitor(link(world, "plain"), world.authority, world.laptop.namespace).login()
    world.laptop.ask("dashboard", "phone", "revoke", "plain")
    until("its subscription is gone", lambda: not (world.laptop.home / "tokens/push.json").exists())
    assert world.service.posts.empty()


def test_a_prompt_is_pushed_encrypted_after_a_wait_and_closed_by_its_answer(world: SimpleNamespace, phone: Visitor):
    subscribe(phone, "pixel")
    signed = world.service.next().opened()
    assert (signed["key"], signed["aud"]) == (phone.ask("/api/push")[1]["key"], f"https://{HOST}")
    assert 0 < signed["exp"] - time.time() <= 86_400

    session, asked_s = Session(world.laptop, world.laptop.user), time.monotonic()
    hook, posted = session.prompt(command="make zebrafinch"), world.service.next()
    assert posted.at_s - asked_s >= 30 / FACTOR - 1, "it waits for an answer at the desk"
    assert b"zebrafinch" not in posted.body + json.dumps(posted.headers).encode()
    assert (posted.headers["Content-Encoding"], int(posted.headers["TTL"]) > 0) == ("aes128gcm", True)
    shown, item = json.loads(posted.opened()["text"]), session.item(world.laptop)
    assert shown["text"].startswith("make zebrafinch")
    assert shown["view"] == f"inbox/{item['id']}"

    assert phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})[0] == 200
    assert reply(hook) == {"behavior": "allow"}
    closing = json.loads(world.service.next().opened()["text"])
    assert (closing["closes"], closing["tag"]) == (True, shown["view"])


def test_429_waits_413_shortens_and_a_redirect_is_not_followed(world: SimpleNamespace, phone: Visitor):
    world.service.replies += [(429, {"Retry-After": "3"}), (413, {}), (307, {"Location": f"https://{HOST}/other"})]
    subscribe(phone, "busy")
    first, second, third = (world.service.next() for _ in range(3))
    assert second.at_s - first.at_s >= 3
    assert len(third.body) < 300 < len(second.body) <= 4096
    assert json.loads(third.opened()["text"])["title"] == "Notifications are on"
    warned(world, "status 307")


def test_a_name_that_leads_to_a_private_address_gets_nothing(world: SimpleNamespace, phone: Visitor):
    world.service.replies += [(503, {"Retry-After": "3"})]
    subscribe(phone, "moving")
    world.service.next()
    world.laptop.resolve({HOST: "127.0.0.1"})
    try:
        assert subscribe(phone, "inside") == 403
        warned(world, "not public")
        phone.ask("/api/push/off", {})
    finally:
        world.laptop.resolve({HOST: world.outside.address})
    assert world.private.posts.empty()
