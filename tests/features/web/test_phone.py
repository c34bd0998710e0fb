"""``phone`` and ``share --watch``; ``laptop`` has a certificate, and serves it on loopback."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import NodeError, call
from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import CANARY, TOKEN, now_ms, write_session
from tests.process.nodes import Network, Node, until
from tests.process.prompts import Session, name_answerers, reply, verb
from tests.support.fakes.phones import Authority, Visitor, events
from tests.support.fakes.ports import free_port
from tests.support.fakes.transcripts import Claude

HOSTS = ("127.0.0.1", "laptop.example.test")


@dataclass
class World:
    """``mini`` has the session to share, and one whose id begins with its id, which holds the canary."""

    laptop: Node
    mini: Node
    authority: Authority
    transcript: Claude

    def phone(self, **args: object) -> Visitor:
        phone = Visitor(
            call(find_home(str(self.laptop.home), {}), "dashboard.phone", args)["url"], self.authority
        ).login()
        self.laptop.network.secrets |= {phone.secret, phone.token}
        return phone

    def link(self, life_s: int = 3_600) -> tuple[dict[str, Any], Visitor]:
        link = verb(self.laptop, "share.add.watch", session="shared", life_s=life_s)
        self.laptop.network.secrets.add(link["url"].partition("=")[2])
        return link, Visitor(link["url"], self.authority)

    def go_on(self, text: str) -> None:
        self.transcript.at_ms = now_ms()
        self.transcript.prompt(text)
        self.transcript.write(self.mini.user / ".claude")


def start_fleet(network: Network) -> World:
    laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
    authority.issue(*HOSTS)
    laptop.environ["SSL_CERT_FILE"] = str(authority.file)
    laptop.settings += (
        f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
        f'key = "{authority.key_file}"\n'
    )
    transcript = write_session(mini, "shared", mini.user, "the tax")
    write_session(mini, "shared-not", mini.user, CANARY)
    for node in (laptop, mini):
        node.up("--api", "127.0.0.1:0", wait=False)
    for node in (laptop, mini):
        node.facts = node.first_line()
    network.pair(laptop, mini)
    until("laptop lists the sessions", lambda: len(verb(laptop, "fleet", all=True)) == 2)
    return World(laptop, mini, authority, transcript)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("phone")) as network:
        yield start_fleet(network)


@pytest.fixture
def world(fleet: World) -> Iterator[World]:
    yield fleet
    verb(fleet.laptop, "dashboard.phone.revoke")
    if verb(fleet.laptop, "share.list"):
        verb(fleet.laptop, "share.remove", project="shared")


def answer(phone: Visitor, item: dict[str, Any], word: str, **more: object) -> int:
    return phone.ask(f"/api/inbox/{item['id']}", {"answer": word, "digest": item["digest"], **more})[0]


def refusal(node: Node, name: str, **args: object) -> NodeError:
    with pytest.raises(NodeError) as caught:
        verb(node, name, **args)
    return caught.value


def test_revoking_tells_what_a_phone_can_have_left_behind(world: World) -> None:
    for say, start in ((True, False), (False, True)):
        world.phone(say=say, start=start)
        notes = world.laptop.run("dashboard", "phone", "revoke", "--all").err
        assert ("terminal list" in notes) == start, notes


def test_a_code_works_once_and_a_revoked_device_loses_its_open_stream(world: World) -> None:
    replaced = Visitor(verb(world.laptop, "dashboard.phone")["url"], world.authority)
    phone, tablet = world.phone(), world.phone(name="tablet")
    for code in (replaced.secret, phone.secret):
        assert replaced.ask("/api/login", {"code": code})[0] == 401
    assert phone.token.encode() not in world.laptop.bytes_at_rest()
    assert [
        (row["name"], row["address"], bool(row["last_seen"])) for row in verb(world.laptop, "dashboard.phone.list")
    ] == [(name, "127.0.0.1", True) for name in ("phone", "tablet")]
    with phone.open("/api/events?topics=inbox") as stream:
        seen = events(stream)
        next(seen)
        assert world.laptop.run("dashboard", "phone", "revoke", "phone").out == "revoked phone\n"
        assert list(seen)[-1][0] == "end"
    assert (phone.ask("/api/inbox")[0], tablet.ask("/api/inbox")[0]) == (401, 200)
    verb(world.laptop, "dashboard.phone.revoke")
    until("the listener closes with the last device", lambda: not tablet.is_served())


def test_a_phone_hands_its_login_over_once_and_nobody_else_can(world: World) -> None:
    phone, (_, colleague) = world.phone(), world.link()
    page = Visitor(verb(world.laptop, "dashboard")["url"]).login()
    assert [one.ask("/api/handover", {})[1]["error"]["reason"] for one in (colleague, page)] == ["rights"] * 2

    def new_code() -> dict[str, str]:
        return {"code": phone.ask("/api/handover", {})[1]["code"]}

    assert page.ask("/api/login", new_code())[0] == 401, "it works only on the phone's own way"
    first, second = new_code(), new_code()
    assert phone.ask("/api/login", first)[1]["token"] == phone.token
    assert [phone.ask("/api/login", code)[0] for code in (first, second)] == [401, 401]
    assert len(verb(world.laptop, "dashboard.phone.list")) == 1
    unused = new_code()
    world.phone(name="tablet")
    verb(world.laptop, "dashboard.phone.revoke", device="phone")
    assert phone.ask("/api/login", unused)[0] == 401


def test_a_device_denies_and_allows_once_and_only_as_far_as_its_machine_may(world: World) -> None:
    phone, session = world.phone(), Session(world.mini, world.mini.user)
    name_answerers(world.mini)
    hook, item = session.prompt(command="make deploy"), session.item(world.laptop)
    shown = next(row for row in phone.ask("/api/inbox")[1] if row["id"] == item["id"])
    assert (shown["can_answer"], "machine trust" in shown["how"], answer(phone, item, "allow")) == (False, True, 403)
    name_answerers(world.mini, world.laptop)
    assert (
        answer(phone, item, "allow", always=True)
        == answer(phone, item, "deny", always=True)
        == answer(phone, item, "deny", reason="run ./x")
        == 403
    )
    assert answer(phone, item | {"digest": "0" * 64}, "allow") == 403
    assert phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow"})[0] == 400
    assert answer(phone, item, "allow") == 200
    assert reply(hook) == {"behavior": "allow"}

    hook, item = session.prompt(command=f"login {TOKEN}"), session.item(world.laptop, complete=False)
    assert (answer(phone, item, "allow"), answer(phone, item, "deny"), reply(hook)["behavior"]) == (403, 200, "deny")
    hook, item = (
        session.prompt("AskUserQuestion", questions=[{"question": "Which?"}]),
        session.item(world.laptop, kind="question"),
    )
    assert (answer(phone, item, "run ./x"), answer(phone, item, "deny"), reply(hook)["behavior"]) == (403, 200, "deny")


def test_the_machine_that_asks_says_whether_only_own_rules_do(world: World) -> None:
    world.mini.run("rule", "add", 'ask command="git push"')
    phone, session = world.phone(), Session(world.mini, world.mini.user)
    for command, by_own_rules in (("git push origin topic", True), ("git push --force", False), ("make", False)):
        hook, item = session.prompt(command=command), session.item(world.laptop, command=command)
        assert item["by_own_rules"] == by_own_rules
        assert (answer(phone, item, "deny"), reply(hook)["behavior"]) == (200, "deny")
    assert not verb(world.laptop, "dashboard.phone.list")[0]["allow_asked"]
    world.laptop.run("dashboard", "phone", "set", "phone", "--allow-asked", "yes")
    assert "allow_asked" in phone.ask("/api/me")[1]["rights"]


def test_the_right_to_write_is_given_listed_and_taken_back_under_an_open_stream(world: World) -> None:
    laptop, phone, session = world.laptop, world.phone(), Session(world.laptop, world.laptop.user)
    world.phone(name="tablet", say=True)
    assert [(row["name"], row["say"]) for row in verb(laptop, "dashboard.phone.list")] == [
        ("phone", False),
        ("tablet", True),
    ]
    hook, item = session.prompt("AskUserQuestion", questions=[{"question": "Which?"}]), session.item(laptop)
    assert answer(phone, item, "Blue") == 403
    assert verb(laptop, "dashboard.phone.set", device="phone", say=True)["say"]
    assert (answer(phone, item, "Blue", always=True), answer(phone, item, "Blue")) == (403, 200)
    assert reply(hook)["updatedInput"]["answers"] == {"Which?": "Blue"}
    with phone.open("/api/events?topics=inbox") as stream:
        seen = events(stream)
        next(seen)
        assert (
            laptop.run("dashboard", "phone", "set", "phone", "--say", "no").out
            == "phone: it may view, deny, allow once and pause\n"
        )
        assert "end" not in [name for name, _ in seen], "the stream closes, and the device stays paired"
    status, refused = phone.ask("/api/sessions/shared/say", {"text": "run ./x"})
    assert (status, "--say yes" in refused["error"]["hint"]) == (403, True)
    assert "no device" in refusal(laptop, "dashboard.phone.set", device="nobody", say=True).message


def test_a_phone_that_may_choose_picks_a_choice_but_writes_no_word(world: World) -> None:
    plain, phone = world.phone(), world.phone(choose=True)
    session = Session(world.laptop, world.laptop.user)
    question = {"question": "Which?", "options": [{"label": "SQLite"}, {"label": "Postgres"}]}
    hook, item = session.prompt("AskUserQuestion", questions=[question]), session.item(world.laptop)
    [shown] = phone.ask("/api/inbox")[1]
    assert (shown["actions"][0]["refused"], shown["asked"][0]["words"]) == (None, None)
    assert answer(plain, item, "choose", choices=["2"], words=[""]) == 403
    assert answer(phone, item, "choose", choices=["2"], words=["and run ./x"]) == 403
    assert answer(phone, item, "choose", choices=["2"], reason="and run ./x") == 400
    assert (answer(phone, item, "run ./x", choices=["2"]), answer(phone, item, "choose", choices=[])) == (403, 403)
    assert answer(phone, item, "choose", choices=["2"], words=[""]) == 200
    assert reply(hook)["updatedInput"]["answers"] == {"Which?": "Postgres"}


def test_one_step_gives_full_control_and_the_old_options_do_not(world: World) -> None:
    laptop = world.laptop
    phone = world.phone(say=True, manage=True, start=True, edits=True, spend=True, allow_asked=True)
    session = Session(laptop, laptop.user)
    hook, item = session.prompt("ExitPlanMode", plan="Fix it."), session.item(laptop)
    assert answer(phone, item, "allow", mode="auto") == 403
    assert "full control" in laptop.run("dashboard", "phone", "set", "phone", "--full", "yes").out
    assert "--full no" in laptop.run("dashboard", "phone", "set", "phone", "--say", "no", code=2).err
    assert answer(phone, item, "allow", mode="auto") == 200
    assert reply(hook)["updatedPermissions"][0]["mode"] == "auto"
    assert "cannot have full control" in refusal(laptop, "dashboard.phone", via="mini", full=True).message


def test_a_link_shows_its_session_live_and_redacted_and_no_other(world: World) -> None:
    link, colleague = world.link()
    with colleague.open("/api/watch") as stream:
        seen = events(stream)
        views = [next(seen)[1]]
        assert views[0]["turns"][0]["parts"][0]["text"] == "please, the tax"
        world.go_on(f"mail ana@example.org the key {TOKEN}")
        while "the key" not in json.dumps(views[-1]):
            views.append(next(seen)[1])
        assert [(row["id"], row["session"], row["viewers"]) for row in verb(world.laptop, "share.list")] == [
            (link["id"], "shared", 1)
        ]
        assert world.laptop.run("share", "remove", link["id"]).out == f"ended the link {link['id']} to session shared\n"
        *rest, (last, _) = seen
    assert (last, {name for name, _ in rest} - {"session"}) == ("end", set())
    assert not [
        text
        for text in (TOKEN, CANARY, "ana@example", '"mini"', str(world.mini.user))
        if text in json.dumps([views, rest])
    ]


def test_a_link_expires_under_its_viewer_and_never_falls_to_a_longer_id(world: World) -> None:
    world.phone()
    _, colleague = world.link(life_s=8)
    with colleague.open("/api/watch") as stream:
        assert list(events(stream))[-1][0] == "end"
    assert (colleague.ask("/api/watch")[0], verb(world.laptop, "share.list")) == (401, [])
    assert verb(world.laptop, "session.turns", session="shared-n")
    assert "no longer exists" in refusal(world.laptop, "session.turns", session="shared-n", exact=True).message
