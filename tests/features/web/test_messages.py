"""Lasting answers and attached files: what a page, a phone, a colleague and an agent get."""

from __future__ import annotations

import random
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.web.actions import answer_refusal
from node.web.message_routes import FILE_BYTES_MAX, UPLOADS_MAX
from node.web.tokens import RIGHTS
from tests.browser.fleet import Agent
from tests.features.fleet import open_network
from tests.features.web.test_phone import World, start_fleet
from tests.features.web.test_web import World as Shell
from tests.features.web.test_web import needs_curl, new_page
from tests.process.nodes import repository, until
from tests.process.prompts import Session, name_answerers, reply, verb

ACCEPT_EDITS = {"type": "setMode", "mode": "acceptEdits", "destination": "session"}
WHOLE = {"name": "a.txt", "bytes": 2, "data_b64": "aGk="}


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("messages")) as network:
        world = start_fleet(network)
        name_answerers(world.mini, world.laptop)
        yield world


@pytest.fixture(scope="module")
def session(world: World) -> str:
    (world.mini.user / ".claude/sessions").mkdir(exist_ok=True)
    id_ = Agent(world.mini, "/srv/shop", "Work").write("idle").id
    until("it is listed", lambda: id_ in [row["session"] for row in verb(world.laptop, "fleet")])
    return id_


def possible(item: dict[str, Any]) -> list[str]:
    return [action["do"] for action in item["actions"] if not action["refused"]]


def test_a_lasting_yes_needs_the_right_to_open_terminals_and_no_phone_has_it(world: World) -> None:
    laptop, mini, page, phone = world.laptop, world.mini, new_page(world.laptop), world.phone(say=True, manage=True)
    asking = Session(mini, repository(mini))
    asking.suggestions = [ACCEPT_EDITS, {**ACCEPT_EDITS, "mode": "bypassPermissions"}]
    hook = asking.prompt(command="make docs")
    item = asking.item(laptop)
    path, also = f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"], "also": "edits"}
    assert (possible(item), possible(asking.item(mini))) == (["allow", "deny"], ["allow", "always", "deny", "also"])
    assert page.request("POST", path, also).refusal == (403, "policy")

    verb(mini, "config.set", key="terminals.allow", value="mine")
    until("the item offers more", lambda: possible(asking.item(laptop)) == ["allow", "always", "deny", "also"])
    assert [possible(row) for row in phone.ask("/api/inbox")[1] if row["id"] == item["id"]] == [["allow", "deny"]]
    assert [phone.ask(path, body)[0] for body in (also, also | {"also": None, "always": True})] == [403, 403]
    assert page.request("POST", path, also | {"also": "rule"}).status == 400
    assert f"accept edits in this session: hivemesh --home {laptop.home} allow" in laptop.run("inbox").out
    laptop.run("allow", item["id"], "--also", "edits")
    assert reply(hook) == {"behavior": "allow", "updatedPermissions": [ACCEPT_EDITS]}

    hook = asking.prompt(command="make test")
    item = asking.item(laptop, command="make test")
    done = page.post(f"/api/inbox/{item['id']}", answer="allow", digest=item["digest"], always=True)
    assert (reply(hook), verb(mini, "config.get", key="rules")["value"]) == ({"behavior": "allow"}, [done["line"]])
    asking.wait_empty(laptop)

    for command, offered in (("git push --force", ["allow", "deny"]), ("make $(cat goal)", ["allow", "deny", "also"])):
        hook = asking.prompt(command=command)
        item = asking.item(laptop, command=command)
        assert possible(item) == offered
        laptop.run("allow", item["id"], "--always", code=5)
        laptop.run("deny", item["id"])
        assert reply(hook)["behavior"] == "deny"


def test_an_unknown_action_is_refused_for_every_token() -> None:
    assert all(answer_refusal(rights, {"kind": "permission"}, "forever") for rights in RIGHTS.values())


def test_a_file_arrives_whole_and_its_session_reads_it_without_a_prompt(world: World, session: str) -> None:
    phone, path = world.phone(name="writer", say=True), f"/api/sessions/{session}/files"
    data = random.Random(1).randbytes(400_000)
    fields: dict[str, object] = {"name": "../my $(shot).png", "bytes": len(data)}
    for offset in range(0, len(data), 150_000):
        piece = b64encode(data[offset : offset + 150_000]).decode()
        status, found = phone.ask(path, fields | {"offset": offset, "data_b64": piece})
        assert status == 200, found
        fields = {"upload": found["upload"]}
    stored = Path(found["path"])
    assert (stored.read_bytes() == data, stored.name) == (True, "my_shot_.png")
    assert stored.parent.parent == world.mini.home / "put"

    own, other = Session(world.mini, world.mini.user), Session(world.mini, world.mini.user)
    own.id = session
    assert reply(own.prompt("Read", file_path=str(stored))) == {"behavior": "allow"}
    stored.unlink()
    stored.symlink_to(world.mini.user / "secret")
    for asking in (own, other):
        hook = asking.prompt("Read", file_path=str(stored))
        world.laptop.run("deny", asking.item(world.laptop)["id"])
        assert reply(hook)["behavior"] == "deny"


@needs_curl
def test_no_file_comes_from_a_phone_without_the_consent_a_colleague_or_an_agent(world: World, session: str) -> None:
    path, page = f"/api/sessions/{session}/files", new_page(world.laptop)
    before = set(world.mini.home.glob("put/*"))
    status, refused = world.phone(name="reader").ask(path, WHOLE)
    assert (status, "--say yes" in refused["error"]["hint"]) == (403, True)
    assert world.link()[1].ask(path, WHOLE)[0] == 403
    shell = Shell(world.laptop.network, world.laptop, world.mini, world.laptop.user, None, None, page, page)
    status, refused = shell.curl(page.token, path, WHOLE, agent=True)
    assert (status, refused["error"]["reason"]) == (403, "agent_caller")
    verb(world.mini, "config.set", key="terminals.allow", value="off")
    assert page.request("POST", path, WHOLE).refusal == (403, "policy")
    verb(world.mini, "config.set", key="terminals.allow", value="ask")
    assert set(world.mini.home.glob("put/*")) == before


def test_a_command_that_cannot_be_run_is_refused_and_a_path_is_none(world: World, session: str) -> None:
    asking = Session(world.mini, world.mini.user)
    asking.id = session
    reply(asking.hook("UserPromptSubmit"))
    page, path = new_page(world.laptop), f"/api/sessions/{session}/say"
    for text in ("/compact", "/model opus", "!ls"):
        assert page.request("POST", path, {"text": text}).refusal == (403, "command")
    assert page.post(path, text="/compact", as_text=True)["reason"].startswith("/compact goes as text and is not run")
    for text in ("/srv/shop/a.py is wrong", "/tmp is full", "/index.html is empty"):
        assert "goes as text" not in page.post(path, text=text)["reason"]


def test_pieces_that_do_not_fit_are_refused(world: World, session: str) -> None:
    page, path = new_page(world.laptop), f"/api/sessions/{session}/files"
    assert page.request("POST", path, WHOLE | {"bytes": FILE_BYTES_MAX + 1}).refusal == (403, "limit")
    for wrong in ({"bytes": 1}, {"bytes": -1}, {"offset": 1}, {"data_b64": "?"}, {"name": None}):
        assert page.request("POST", path, WHOLE | wrong).status == 400, wrong
    assert Path(page.post(path, name="empty", bytes=0, data_b64="")["path"]).read_bytes() == b""
    begun = [page.post(path, **WHOLE | {"bytes": 4})["upload"] for _ in range(UPLOADS_MAX)]
    assert page.request("POST", path, WHOLE).refusal == (403, "limit")
    rest = {"upload": begun[0], "offset": 2, "data_b64": "aGk="}
    assert new_page(world.laptop).request("POST", path, rest).refusal == (403, "closed")
    assert Path(page.post(path, **rest)["path"]).read_bytes() == b"hihi"
