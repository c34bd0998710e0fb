"""The page among hostile texts, foreign pages and agents' browsers."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.browser.fleet import Agent, run_task, shop, wait_task
from tests.browser.page import Page, alters_page
from tests.process.nodes import Node, until
from tests.process.prompts import Session, reply
from tests.support.fakes.browser import needs_browser, open_browser

pytestmark = [needs_browser, alters_page]
MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"
HOSTILE = f'"{MARKUP}\u202eevil\x1b]52;c;eA==\x07'
TOKEN = "sessionStorage.getItem('hivemesh.token')"
# A request without a preflight does reach the node; the page cannot read its reply, and the node must not obey it.
TRIES = """(async (base, item) => {
  const status = (url, more) => fetch(base + url, more).then(reply => reply.type === "opaque" ? "blocked" : reply.status, () => "blocked");
  const body = JSON.stringify({answer: "allow", digest: item.digest});
  const frame = document.body.appendChild(Object.assign(document.createElement("iframe"), {src: base}));
  await new Promise(loaded => frame.onload = loaded);
  return [
    await status("/api/inbox", {credentials: "include"}),
    await status("/api/inbox/" + item.id, {method: "POST", body, mode: "no-cors", credentials: "include"}),
    await status("/api/inbox/" + item.id, {method: "POST", body, headers: {"Content-Type": "application/json", Authorization: "Bearer " + item.token}}),
    await new Promise(done => Object.assign(new EventSource(base + "/api/events"), {onerror: event => (event.target.close(), done("blocked")), onopen: () => done("open")})),
    frame.contentDocument, sessionStorage.length, localStorage.length, document.cookie,
  ];
})(...arguments)"""  # noqa: E501


class Foreign(ThreadingHTTPServer):
    """Another server on loopback, such as an agent's, which keeps all that it gets."""

    heard: list[str]


class _Blank(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.server.heard.append(f"{self.path}\n{self.headers}")
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>foreign</title><body>")

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def foreign() -> Iterator[Foreign]:
    with Foreign(("127.0.0.1", 0), _Blank) as server:
        server.heard = []
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_a_foreign_page_in_the_same_browser_gets_nowhere_and_sees_no_secret(
    blank_page: Page, machines: list[Node], foreign: Foreign
):
    page, (laptop, mini) = blank_page, machines
    session = Session(mini, mini.user)
    hook, item = session.prompt(command="make canary"), session.item(laptop)
    url = page.log_in(laptop)
    token, base, code = page.browser.evaluate(TOKEN), url.split("/#")[0], url.split("code=")[1]
    page.browser.evaluate("void (location.href = arguments[0])", f"http://127.0.0.1:{foreign.server_port}/")
    until("the foreign page is open", lambda: page.browser.evaluate("document.title") == "foreign")
    assert page.browser.evaluate(TRIES, base, item | {"token": token}) == [
        "blocked",
        "blocked",
        "blocked",
        "blocked",
        None,
        0,
        0,
        "",
    ]
    assert page.browser.evaluate("document.referrer") == ""
    page.browser.call("/frame", id=0)
    assert page.browser.evaluate("document.getElementById('page')") is None, "the page refuses to be framed"
    page.browser.call("/frame", id=None)
    page.browser.console()
    assert not [
        heard
        for heard in foreign.heard
        if token in heard or code in heard or "cookie" in heard.lower() or "referer: " + base in heard.lower()
    ]

    page.open(f"http://rebound.example.test:{urlsplit(base).port}/")
    assert not page.has(".frame, .gate")
    assert hook.poll() is None
    page.open(base)
    page.go("inbox")
    page.click(".request button", "Deny")
    assert reply(hook)["behavior"] == "deny"


def test_a_browser_that_an_agent_started_cannot_answer_even_with_a_persons_token(
    page: Page, machines: list[Node], tmp_path: Path
):
    laptop = machines[0]
    session = Session(laptop, laptop.user)
    hook, item = session.prompt(command="make canary"), session.item(laptop)
    token, base = page.browser.evaluate(TOKEN), page.browser.evaluate("location.origin")
    with open_browser(tmp_path, through=("env", "CLAUDECODE=1"), light=True) as browser:
        theirs = Page(browser)
        theirs.open(laptop.ask("dashboard")["url"])
        theirs.find(".gate .problem")
        assert browser.evaluate(TOKEN) is None
        request = {
            "method": "POST",
            "headers": {"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
        }
        request["body"] = json.dumps({"answer": "allow", "digest": item["digest"]})
        refused = browser.evaluate(
            "fetch(...arguments).then(reply => reply.json())", f"{base}/api/inbox/{item['id']}", request
        )
        assert refused["error"]["reason"] == "agent_caller"
        # As with a copy of the person's profile.
        browser.evaluate("localStorage.setItem('hivemesh.token', arguments[0])", token)
        theirs.leave(base + "/")
        theirs.open(base)
        theirs.find(".banner", "an agent started this program")
        assert "make canary" not in theirs.text()
    assert hook.poll() is None
    page.go("inbox")
    page.click(".request button", "Allow")
    assert reply(hook) == {"behavior": "allow"}


def test_hostile_titles_folders_branches_output_and_diffs_stay_text(page: Page, machines: list[Node]):
    laptop, mini = machines

    def check(selector: str) -> None:
        page.find(selector, "<img src=x onerror")
        assert page.count("main img, main script, main a:not([href^='#/'])") == 0
        assert not set(page.browser.evaluate("document.body.textContent + document.title")) & set("\u202e\x1b\x07")

    agent = (
        Agent(mini, f"/srv/{HOSTILE}", HOSTILE, branch=HOSTILE)
        .step(HOSTILE, "Bash", HOSTILE, command=HOSTILE)
        .write("busy")
    )
    check("a.session")
    page.click("a.session", "<img")
    page.click(".about summary")
    for part in (".detail h2", ".facts", ".turns"):
        check(part)
    prompts = {
        "Bash": {"command": HOSTILE},
        "Write": {"file_path": f"/srv/{MARKUP}", "content": HOSTILE},
        "AskUserQuestion": {"questions": [{"question": HOSTILE, "options": [{"label": HOSTILE}]}]},
    }
    for count, (tool, tool_input) in enumerate(prompts.items(), 1):
        # One at a time: a hook that gets too little of the processor gives up.
        agent.prompt(tool, **tool_input)
        until(f"the prompt for {tool} is listed", lambda count=count: len(agent.items(laptop)) == count)
    page.go("inbox")
    for part in (".command", ".where", ".added", ".options button"):
        check(part)
    task = run_task(
        laptop,
        mini,
        "sh",
        "-c",
        'printf "%s\\n" "$1" | tee "$2"',
        "sh",
        HOSTILE,
        HOSTILE.replace("/", ""),
        cwd=shop(laptop),
    )
    wait_task(laptop, task)
    page.go(f"tasks/{task}")
    check("a.task")
    check(".output")
    assert "\\u{202e}evil\\u{1b}]52" in page.text(".output")
    page.click(".detail a", "Diff")
    check(".file h3")
    check(".code.added")
    page.go("tasks/%3Cimg%20src%3Dx%3E")
    page.find(".detail .problem")


def test_the_browser_refuses_markup_and_inline_code(page: Page):
    assert (
        page.browser.evaluate(
            "(() => { try { document.body.innerHTML = '<b>'; } catch (error) { return error.name; } })()"
        )
        == "TypeError"
    )
    assert (
        page.browser.evaluate(
            "(() => { try { trustedTypes.createPolicy('x', {}); } catch (error) { return error.name; } })()"
        )
        == "TypeError"
    )
    assert page.browser.console()


def test_a_link_works_once_and_a_logout_ends_the_token(blank_page: Page, machines: list[Node]):
    page = blank_page
    url = page.log_in(machines[0])
    token = page.browser.evaluate(TOKEN)
    assert page.browser.evaluate("[document.cookie, location.hash]") == ["", ""]
    page.click('[aria-label="Log out"]')
    page.confirm()
    page.find(".gate", "hivemesh dashboard")
    assert page.browser.evaluate("localStorage.length + sessionStorage.length") == 0
    assert (
        page.browser.evaluate(
            "fetch('/api/me', {headers: {Authorization: 'Bearer ' + arguments[0]}}).then(reply => reply.status)", token
        )
        == 401
    )
    page.open(url)
    page.find(".gate .problem")
    page.open(machines[0].ask("dashboard")["url"])
    page.find(".live .heading")
