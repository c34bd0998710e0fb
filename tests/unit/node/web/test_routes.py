"""The right of each route, and the limits that its handler adds for a token with fewer rights."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused, Unreachable, Usage
from node.web.feature import READY, WEB
from node.web.message_routes import FILE_BYTES_MAX, UPLOADS_MAX
from node.web.phone_access.feature import FLEET_PHONES, PHONE_SETUP, PHONES
from node.web.tokens import RIGHTS, VIA_RELAY, Ticket
from tests.support.fakes.web_routes import AGENT, OTHER_AGENT, PERSON, Web, token_of

PAGE, SCRIPT, PHONE = token_of("page"), token_of("script"), token_of("device")
SESSION = {"node": "n", "agent": "claude", "session": "s", "task": None, "terminal": None, "status": "working"}
TASK = {"task": "t", "node": "n", "state": "queued", "kind": "run"}
SAY, FILES = "POST /api/sessions/{session}/say", "POST /api/sessions/{session}/files"
WITHOUT_ALWAYS = {
    "": "/logout",
    "work": "/tasks /tasks/{task}/cancel /tasks/{task}/say /jobs/{job}/cancel",
    "say": "/sessions/{session}/say /sessions/{session}/files /messages/{message}/withdraw",
    "answer": "/inbox/{id} /stop /resume /sessions/{session}/stop /sessions/{session}/resume",
    "manage": "/tasks/{task}/stop /sessions/{session}/background",
    "start": "/start /sessions/{session}/continue /terminals/{terminal}/branch",
    "teach": "/hive/lessons/{lesson}/accept /hive/lessons/{lesson}/forget",
    "terminal": "/clone /jobs/{job}/command /terminals /terminals/{terminal}/kill "
    "/views/{view}/keys /views/{view}/size",
}
"""The POSTs that need another right than ``always``."""


async def answer(web: Web, token: Any, item: dict[str, Any], word: str = "allow") -> Any:
    web.replies["inbox"] = [{"id": "i", "kind": "permission", **item}]
    web.replies["inbox.answer"] = {"id": "i"}
    await web.ask("POST /api/inbox/{id}", token, id="i", answer=word, digest="d")
    return web.args_of("inbox.answer")[-1]


def test_each_route_needs_the_right_of_its_effect(web: Web) -> None:
    paths = defaultdict[tuple[str, str | None], set[str]](set)
    for route in web.routes.values():
        if route.right != {"GET": "read", "POST": "always"}[route.method]:
            paths[route.method, route.right].add(route.path.removeprefix("/api"))
    assert paths == {("POST", right): set(text.split()) for right, text in WITHOUT_ALWAYS.items()} | {
        ("GET", ""): {"/me"},
        ("GET", "metrics"): {"/metrics"},
        ("GET", "start"): {"/start"},
        ("GET", "always"): {"/phones"},
        ("GET", "terminal"): {"/clone", "/terminals/{terminal}/view", "/terminals/{terminal}/scrollback"},
    }


def test_only_the_page_has_the_rights_of_a_person() -> None:
    assert {kind: sorted(token_of(kind).rights) for kind in RIGHTS.keys() - {"page"}} == {
        "script": ["metrics", "read", "work"],
        "read": ["metrics", "read"],
        "device": ["answer", "read"],
        "watch": ["watch"],
    }
    assert token_of("device", "full", way=VIA_RELAY).rights == {"answer", "read", "ordinary_only"}


def test_agents_get_no_token_code_or_link() -> None:
    features = (WEB, READY, PHONES, FLEET_PHONES, PHONE_SETUP)
    assert {operation.agents for feature in features for operation in feature.operations} == {"refused"}


async def test_a_connection_that_an_agent_shares_has_the_limits_of_the_agent(web: Web) -> None:
    with pytest.raises(Refused, match="not for agents"):
        await web.ask("POST /api/terminals/{terminal}/kill", PAGE, (PERSON, AGENT))
    for pids in ((PERSON,), (PERSON, AGENT), (AGENT, OTHER_AGENT)):
        await web.ask("GET /api/sessions", PAGE, pids)
    assert [call.may_read("shop") for call in web.calls["fleet"]] == [True, True, False]
    assert [call.may_read("blog") for call in web.calls["fleet"]] == [True, False, False]


async def test_an_agent_gets_neither_all_events_nor_a_terminal_nor_a_folder_of_its_choice(web: Web) -> None:
    size = {"cols": 80, "rows": 24}
    for route, args in (
        ("GET /api/events", {}),
        ("GET /api/terminals/{terminal}/view", size),
        ("GET /api/terminals/{terminal}/scrollback", {}),
        ("POST /api/views/{view}/size", {"view": "v", **size}),
        ("POST /api/terminals", {"install": "yes"}),
    ):
        with pytest.raises(Refused) as refused:
            await web.ask(route, PAGE, (AGENT,), **args)
        assert refused.value.reason == "agent_caller"
    assert not web.calls


async def test_a_phone_gives_no_answer_beyond_its_rights(web: Web) -> None:
    with pytest.raises(Refused, match="a phone cannot give this answer"):
        await answer(web, PHONE, {"kind": "proposal"})
    assert web.args_of("inbox.answer") == []
    assert (await answer(web, PHONE, {}))["no_wake"]
    assert (await answer(web, PHONE, {"kind": "proposal"}, "deny"))["limited"]
    assert await answer(web, PAGE, {"kind": "proposal"}, "deny") == {
        "id": "i",
        "answer": "deny",
        "digest": "d",
        "no_wake": False,
    }


async def test_a_phone_behind_a_relay_starts_only_in_a_sandbox_and_raises_once_a_day(web: Web) -> None:
    relayed = token_of("device", "start", "spend", way=VIA_RELAY)
    assert (await answer(web, relayed, {"starts": "either", "options": ["move"]}))["answer"] == "move: sandbox"
    assert (await answer(web, relayed, {"raises_limit": True, "raised_today": False}))["once_a_day"]
    for token in (relayed, token_of("device", "start"), PAGE):
        await web.ask("POST /api/start", token, prompt="go")
    limits = [(args["sandbox"], args["by_phone"]) for args in web.args_of("session.start")]
    assert limits == [(True, True), (False, True), (False, False)]


async def test_a_script_names_no_folder_and_sends_no_ignored_file(web: Web, tmp_path: Path) -> None:
    (tmp_path / ".git").mkdir()
    web.replies["run"] = web.replies["say"] = TASK
    with pytest.raises(Refused, match="only the dashboard"):
        await web.ask("POST /api/tasks", SCRIPT, argv=["make"], folder=str(tmp_path))
    for token in (SCRIPT, PAGE):
        await web.ask("POST /api/tasks", token, argv=["make"])
        await web.ask("POST /api/tasks/{task}/say", token, text="go on")
    assert [args["limited"] for args in web.args_of("run") + web.args_of("say")] == [True, False] * 2


async def test_only_the_page_types_and_only_a_manager_resumes_by_a_message(web: Web) -> None:
    web.replies["session.show"] = {"state": SESSION}
    for token in (token_of("device", "say"), token_of("device", "say", "start", way=VIA_RELAY), PAGE):
        await web.ask(SAY, token, session="s", text="go on", resume=True)
    sent = [
        [args.get(name) for name in ("typed", "resume", "phone", "full_control")] for args in web.args_of("say.session")
    ]
    assert sent == [[False, None, None, None], [False, None, "relayed", False], [True, True, None, None]]
    web.replies["session.show"] = {"state": SESSION | {"shared_by": "ben"}}
    with pytest.raises(Usage, match="no session of yours"):
        await web.ask(SAY, PAGE, session="s", text="go on")


async def test_an_attached_file_has_a_bound_and_one_sender(web: Web) -> None:
    web.replies["session.show"] = {"state": SESSION}
    first = {"session": "s", "name": "a.png", "data_b64": "YWJj"}
    with pytest.raises(Refused, match="larger than"):
        await web.ask(FILES, PAGE, **first, bytes=FILE_BYTES_MAX + 1)
    with pytest.raises(Usage, match="does not continue"):
        await web.ask(FILES, PAGE, **first, bytes=2)
    begun = [await web.ask(FILES, PAGE, **first, bytes=6) for _ in range(UPLOADS_MAX)]
    with pytest.raises(Refused, match="too many files"):
        await web.ask(FILES, PAGE, **first, bytes=6)
    rest = {"session": "s", "upload": begun[0]["upload"], "offset": 3, "data_b64": "YWJj"}
    with pytest.raises(Refused, match="no longer here"):
        await web.ask(FILES, token_of("device", "say", id_="b"), **rest)
    web.replies["terminal.put"] = {"path": "/a.png"}
    assert (await web.ask(FILES, PAGE, **rest))["path"] == "/a.png"


async def test_a_phone_without_the_right_to_manage_only_pauses(web: Web) -> None:
    delegated = SESSION | {"task": "t", "name": "mini", "project": "shop", "title": ""}
    web.replies |= {"hold.on": {"holds": [], "machines": []}, "fleet": [delegated], "task": TASK | {"kind": "terminal"}}
    web.replies["tasks"] = [TASK | {"kind": "agent", "state": "running", "attempt": 1, "name": "mini"}]
    with pytest.raises(Refused, match="not allowed"):
        await web.ask("POST /api/resume", PHONE)
    with pytest.raises(Usage, match="this is a terminal"):
        await web.ask("POST /api/tasks/{task}/stop", token_of("device", "manage"), task="other")
    for now in (False, True):
        await web.ask("POST /api/stop", token_of("device", "choose"), now=now)
    plain, asked_for_now = web.args_of("hold.on")
    assert (asked_for_now, plain["phone"]) == (plain, "a")
    assert web.args_of("fleet.release") == web.args_of("cancel") == []


async def test_only_the_page_that_opened_a_terminal_types_into_it(web: Web) -> None:
    events: list[bytes] = []

    async def view(call: Any) -> None:
        await call.event({})
        await trio.sleep_forever()

    async def send(event: bytes) -> None:
        events.append(event)

    web.handlers["terminal.view"] = view
    stream = await web.ask("GET /api/terminals/{terminal}/view", PAGE, cols=80, rows=24)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stream.run, send)
        await trio.testing.wait_all_tasks_blocked()
        keys = {"view": events[0].split(b'"')[3].decode(), "data_b64": "YQ==", "typed_ms": 1, "seen_ms": 1, "drops": 0}
        with pytest.raises(Refused, match="no connection"):
            await web.ask("POST /api/views/{view}/keys", token_of("page", id_="b"), **keys)
        assert await web.ask("POST /api/views/{view}/keys", PAGE, **keys) == {}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("route", "operation"), [("tasks/{task}/apply", "apply"), ("jobs/{job}/accept", "job.accept")])
async def test_no_page_may_answer_the_question_about_a_claim(web: Web, route: str, operation: str) -> None:
    await web.ask(f"POST /api/{route}", await web.pair())
    assert web.args_of(operation) == [{"limited": True}]


async def test_what_a_phone_left_waiting_is_withdrawn_when_it_loses_the_right(web: Web) -> None:
    message = {"message": "m", "node": "n", "state": "queued"}

    async def say(call: object) -> object:
        caller.cancel()  # It hangs up without waiting for the reply.
        await trio.lowlevel.checkpoint()
        return message

    web.handlers["say.session"] = say
    web.replies["session.show"] = {"state": SESSION}
    web.replies["say.list"] = {"messages": [message]}
    phone = await web.pair("say")
    with trio.CancelScope() as caller:
        await web.ask(SAY, phone, session="s", text="go on")
    await answer(web, phone, {"mode": "pass"})
    await web.tokens.set_consents(phone, {"say": False})
    assert (web.args_of("say.drop"), len(web.args_of("inbox.answer"))) == ([{"message": "m", "node": "n"}], 1)
    await web.tokens.revoke(phone.id)
    assert web.args_of("inbox.answer")[1:] == [{"id": "i", "node": "", "answer": "deny", "limited": True}]


async def test_a_revocation_waits_for_a_task_that_is_being_made_and_cancels_it(web: Web) -> None:
    async def run(call: object) -> object:
        await web.tokens.wait_changed(script)
        await trio.testing.wait_all_tasks_blocked()
        return dict(TASK)

    web.handlers["run"], web.replies["task"] = run, TASK
    _, script = await web.tokens.mint(Ticket("script", "ci"))
    start = partial(web.orders.while_allowed, script, partial(web.ask, "POST /api/tasks", script, argv=["make"]))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(start)
        await trio.testing.wait_all_tasks_blocked()
        await web.tokens.revoke("ci")
        assert len(web.args_of("cancel")) == 1
    with pytest.raises(Refused, match="lost a right"):
        await start()


async def test_only_a_waiting_task_of_a_revoked_token_is_cancelled_also_after_its_machine_was_away(web: Web) -> None:
    web.replies["run"] = TASK
    for state, count in (("running", 0), ("queued", 1)):
        web.replies["task"] = Unreachable("away")
        await web.ask("POST /api/tasks", SCRIPT, argv=["make"])  # The store does not have this token.
        await web.orders.withdraw_void()
        web.replies["task"] = TASK | {"state": state}
        await web.orders.withdraw_void()
        assert len(web.args_of("cancel")) == count


async def test_a_command_from_a_phone_that_may_not_type_is_not_sent_as_a_message(web: Web) -> None:
    web.replies["session.show"] = {"state": SESSION}
    phone = token_of("device", "say")
    with pytest.raises(Refused, match="cannot be run"):
        await web.ask(SAY, phone, session="s", text="/clear")
    assert web.args_of("say.session") == []
    await web.ask(SAY, phone, session="s", text="/clear", as_text=True)
    assert [args["typed"] for args in web.args_of("say.session")] == [False]


async def test_a_session_that_cannot_be_stopped_gets_no_pause(web: Web) -> None:
    web.replies["fleet"] = [SESSION | {"actions": [{"do": "stop", "refused": "this agent has no hooks"}]}]
    with pytest.raises(Refused, match="this agent has no hooks"):
        await web.ask("POST /api/sessions/{session}/stop", PAGE, session="s")
    assert web.args_of("hold.on") == []
