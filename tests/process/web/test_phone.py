"""``phone`` and ``share --watch`` on two real nodes; ``laptop`` has a certificate, and serves it on loopback."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import compress
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.browser import open_browser
from tests.fakes.phones import Visitor, events
from tests.fakes.ports import free_port
from tests.fakes.screens import Terminal
from tests.fakes.webhook import open_webhook
from tests.features.sessions.test_fleet import CANARY, TOKEN, Agent, statuses
from tests.features.web.test_phone import HOSTS, World, answer, refusal, start_fleet
from tests.process.nodes import open_network, repository, until
from tests.process.prompts import Session, name_answerers, reply, verb

MARKUP = '<img src=x onerror="document.title=1">'


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("phone")) as network:
        yield start_fleet(network)


@pytest.fixture
def world(fleet: World) -> Iterator[World]:
    yield fleet
    verb(fleet.laptop, "phone.revoke")
    if verb(fleet.laptop, "share.list"):
        verb(fleet.laptop, "unshare", project="shared")


def test_a_device_is_told_of_a_run_and_cannot_start_it(world: World) -> None:
    phone = world.phone()
    with open_webhook() as (url, posted):
        said = world.laptop.run("dashboard", "phone", "--push", "-", stdin=f"{url}/secret-topic-of-ana\n")
        assert ("ntfy:***" in said.out, "secret-topic" in said.out + said.err) == (True, False)
        world.laptop.network.secrets.add("secret-topic-of-ana")
        running = world.mini.begin("run", "laptop", "--no-tree", "--", "echo", CANARY)
        notice = until(
            "a notice", lambda: [one for one in posted if one.body == b"A request to run on laptop waits in the inbox"]
        )[0]
        assert verb(world.laptop, "phone.push")["rule"] is None
    assert notice.headers["Click"] == f"https://{phone.url.netloc}/#inbox"
    assert set(notice.headers) == {"Host", "User-Agent", "Connection", "Content-Type", "Content-Length", "Click"}
    item = next(item for item in phone.ask("/api/inbox")[1] if item["kind"] == "task")
    assert (answer(phone, item, "allow"), answer(phone, item, "deny")) == (403, 200)
    assert CANARY not in world.mini.finish(running, code=None).out


def test_every_route_with_every_kind_of_token(world: World) -> None:
    phone, (_, colleague) = world.phone(), world.link()
    page = Visitor(verb(world.laptop, "dashboard")["url"]).login()
    outer, local = (lambda: Visitor(phone.url.geturl(), world.authority)), (lambda: Visitor(page.url.geturl()))
    script = (world.laptop.home / "run" / "api.token").read_text().strip()
    paths = page.ask("/api/openapi.json")[1]["paths"]
    routes = {(method.upper(), path) for path, methods in paths.items() for method in methods} - {
        ("POST", "/api/login"),
        ("POST", "/api/proof"),
        ("GET", "/healthz"),
        ("GET", "/api/openapi.json"),
    }
    watch, me, logout = {("GET", "/api/watch")}, {("GET", "/api/me")}, {("POST", "/api/logout")}
    assert watch <= routes

    def passed(visitor: Visitor, token: str, tried: set[tuple[str, str]]) -> set[tuple[str, str]]:
        def passes(route: tuple[str, str]) -> bool:
            with visitor.open(re.sub(r"\{\w+\}", "shared", route[1]), {} if route[0] == "POST" else None) as got:
                return got.status != 401 and not (got.status == 403 and json.load(got)["error"]["reason"] == "rights")

        visitor.token, before = token, sorted(tried - logout)
        with ThreadPoolExecutor(len(before)) as threads:  # A wrong token is answered after a pause.
            found = set(compress(before, threads.map(passes, before)))
        return found | set(filter(passes, tried & logout))

    reader = world.laptop.ask("dashboard", "token", "reader")["token"]
    for token in ("", "hmt_wrong", page.token, script, reader):
        assert passed(outer(), token, routes) == passed(local(), token, watch) == set()
    assert passed(local(), phone.token, routes) == set()
    assert passed(local(), colleague.token, routes) == watch | me | logout
    assert passed(outer(), colleague.token, routes) == watch | me | logout
    looks = (
        {(method, path) for method, path in routes if method == "GET"}
        - watch
        - {("GET", "/metrics"), ("GET", "/api/phones"), ("GET", "/api/start")}
    )
    looks -= {("GET", "/api/terminals/{terminal}/view"), ("GET", "/api/terminals/{terminal}/scrollback")}
    looks |= {("POST", "/api/push"), ("POST", "/api/push/off")}  # They tell a phone only what it may read.
    looks |= {("POST", "/api/handover")}  # It gives a phone only its own login.
    writer = world.phone(name="writer", say=True)
    answers = {("POST", "/api/inbox/{id}"), ("POST", "/api/sessions/{session}/stop"), ("POST", "/api/stop")}
    writes = {*answers, ("POST", "/api/sessions/{session}/say"), ("POST", "/api/sessions/{session}/files")}
    writes.add(("POST", "/api/messages/{message}/withdraw"))
    assert passed(outer(), writer.token, routes) == looks | logout | writes
    assert passed(outer(), phone.token, routes) == looks | logout | answers
    verb(world.laptop, "hold.off", sessions=True)
    assert (phone.ask("/api/me")[0], colleague.ask("/api/me")[0]) == (401, 200), (
        "one viewer cannot end a link for the others"
    )
    assert colleague.ask("/api/me", Origin="https://example.test")[0] == 403


def test_an_agent_gets_no_code_or_link_and_can_use_none_that_it_finds(world: World) -> None:
    laptop, phone, (_, colleague) = world.laptop, world.phone(), world.link()
    agent, session = Agent(laptop, "misled", repository(laptop), "nothing"), Session(laptop, laptop.user)
    # Unlike a real agent, this shell sets no variable, and macOS does not name it after its link.
    until("the node knows the agent", lambda: statuses(laptop).get("misled") == "your_turn")
    for words in (
        "dashboard phone",
        "dashboard phone list",
        "dashboard phone set phone --say yes",
        "dashboard phone revoke --all",
        "dashboard phone --push off",
        "share add misled --watch 1h",
        "share remove shared",
    ):
        code, said = agent.run(f"--json {words}")
        assert (code, json.loads(said)["error"]["reason"]) == (5, "agent_caller"), words
    hook, item = session.prompt(command="make"), session.item(laptop)
    unused = verb(laptop, "phone")["url"].partition("=")[2]
    requests = [
        ("api/login", "", {"code": unused}),
        (f"api/inbox/{item['id']}", phone.token, {"answer": "allow", "digest": item["digest"]}),
        ("api/sessions/shared-not/turns", phone.token, None),
        ("api/events", phone.token, None),
        ("api/login", "", {"code": phone.ask("/api/handover", {})[1]["code"]}),
        ("api/watch", colleague.token, None),
    ]
    for path, token, body in requests:
        words = [
            "curl",
            "-s",
            "--noproxy",
            "*",
            "-m",
            "30",
            "--cacert",
            str(world.authority.file),
            f"https://{phone.url.netloc}/{path}",
        ]
        words += ["-H", f"Authorization: Bearer {token}"] * bool(token) + [
            "-H",
            "Content-Type: application/json",
            "-d",
            json.dumps(body),
        ] * bool(body)
        assert json.loads(agent.shell(shlex.join(words))[1])["error"]["reason"] == "agent_caller", path
    words = ["curl", "-s", "--noproxy", "*", "--cacert", str(world.authority.file), "-X", "POST"]
    words += ["-H", f"Authorization: Bearer {phone.token}", f"https://{phone.url.netloc}/api/handover"]
    assert json.loads(agent.shell(shlex.join(words))[1])["error"]["reason"] == "agent_caller"
    assert (answer(phone, item, "deny"), reply(hook)["behavior"]) == (200, "deny")


def test_a_renewed_certificate_is_used_and_a_bad_one_is_named(world: World) -> None:
    laptop, authority, phone = world.laptop, world.authority, world.phone()

    def serial() -> int | None:
        try:
            with phone.connect() as connection:
                return int(connection.getpeercert()["serialNumber"], 16)
        except OSError:
            return None

    def wait_warning(text: str) -> None:
        until(text, lambda: any(text in warning for warning in verb(laptop, "status")["warnings"]))

    renewed = authority.issue(*HOSTS, days=(-88, 2))
    until("the renewed one is served", lambda: serial() == renewed)
    wait_warning("expires at")
    authority.key_file.write_text("half")
    wait_warning("previous certificate")
    assert serial() == renewed
    for hosts, days, said in (
        (HOSTS, (-90, -1), "expired at"),
        (HOSTS, (1, 90), "valid only from"),
        (["*.example.test"], (-1, 90), "no single host"),
    ):
        authority.issue(*hosts, days=days)
        wait_warning(said)
        assert said in refusal(laptop, "phone").message
        assert not Visitor(phone.url.geturl()).is_served(), "nothing is served in its place"
    renewed = authority.issue(*HOSTS)
    verb(laptop, "config.set", key="phone.host", value="other.example.test")
    assert "not for other.example.test" in laptop.fault("dashboard", "phone", code=5)["message"]
    verb(laptop, "config.set", key="phone.host", value="")
    until("it is served again", lambda: serial() == renewed)
    assert phone.ask("/api/inbox")[0] == 200


def test_devices_links_and_viewers_are_bounded_and_mistakes_get_one_line(world: World) -> None:
    laptop = world.laptop
    for _ in range(16):
        world.phone()
        _, colleague = world.link()
    assert (
        refusal(laptop, "phone").reason == refusal(laptop, "share.watch", session="shared", life_s=60).reason == "limit"
    )

    def open_views(count: int) -> int:
        with colleague.open("/api/watch") as stream:
            return open_views(count + 1) if stream.status == 200 and next(events(stream)) else count

    assert open_views(0) == 8
    verb(laptop, "phone.revoke", device="phone-2")
    mistakes = [
        "dashboard phone revoke",
        "dashboard phone revoke nobody",
        "dashboard phone --name phone",
        "dashboard phone --name a\x1bb",
        "dashboard phone --content",
        "dashboard phone --push topic",
        "share remove nothing",
    ]
    for words in (
        *mistakes,
        *(
            f"share add {rest}"
            for rest in (
                "nothing --watch 1h",
                "shared --watch 0s",
                "shared --watch 8d",
                "shared --watch soon",
                "shared --watch 1h --with ben",
            )
        ),
    ):
        laptop.fault(*words.split(" "), code=2)
    with open_webhook() as (url, _):
        assert "status 404" in laptop.fault("dashboard", "phone", "--push", f"{url}/404", code=1)["message"]
    assert laptop.ask("rule") == []


def test_a_phone_is_replaced_only_after_a_yes_and_the_new_login(world: World) -> None:
    old = world.phone(name="pixel", start=True)
    command = ("dashboard", "phone", "--name", "pixel")
    assert "already called" in world.laptop.fault(*command, "--yes", code=2)["message"]
    with Terminal(world.laptop.words(*command), world.laptop.environ, columns=80) as terminal:
        terminal.until("stays on?")
        terminal.say("\n")
        terminal.until("Replace it?")
        terminal.say("y\n")
        terminal.until("Pair a phone this way?")
        terminal.say("c\n")
        terminal.until("Enter for none")
        terminal.say("\n")
        terminal.until("Ctrl-C")
        assert old.ask("/api/me")[0] == 200
        new = Visitor(re.findall(r"https://\S+", terminal.text)[0], world.authority).login()
        assert terminal.end() == 0
    assert (old.ask("/api/me")[0], new.ask("/api/me")[0]) == (401, 200)
    assert [(phone["name"], phone["start"]) for phone in verb(world.laptop, "phone.list")] == [("pixel", False)]
    assert sorted(new.ask("/api/me")[1]["rights"]) == ["answer", "read"], "the default is no"


@pytest.mark.parametrize(
    ("options", "answer", "rights"),
    [((), "", None), ((), "y", {"full", "choose", "say", "manage", "start", "edits"}), (("--say",), "y", {"say"})],
)
def test_a_typed_yes_gives_full_control_unless_options_name_the_rights(
    world: World, options: tuple[str, ...], answer: str, rights: set[str] | None
) -> None:
    with Terminal(world.laptop.words("dashboard", "phone", *options), world.laptop.environ, columns=80) as terminal:
        terminal.until("stays on?")
        terminal.say("\n")
        terminal.until("Pair a phone this way?")
        assert ("full control" in terminal.text) == (not options)
        terminal.say(f"{answer}\n")
        if rights is None:
            assert (terminal.end(), "https://" in terminal.text) == (5, False)
            return
        terminal.until("Ctrl-C")
        phone = Visitor(re.findall(r"https://\S+", terminal.text)[0], world.authority).login()
        assert terminal.end() == 0
    assert set(phone.ask("/api/me")[1]["rights"]) == {"answer", "read", *rights}


def test_on_a_terminal_phone_draws_the_code_and_says_who_used_it(world: World) -> None:
    world.phone(name="tablet")
    for is_used in (False, True):
        with Terminal(world.laptop.words("dashboard", "phone"), world.laptop.environ, columns=80) as terminal:
            terminal.until("stays on?")
            terminal.say("\n")
            terminal.until("Pair a phone this way?")
            terminal.say("y\n")
            terminal.until("Ctrl-C")
            phone = Visitor(re.findall(r"https://\S+", terminal.text)[0], world.authority)
            if is_used:
                phone.login()
                assert (terminal.end(), "paired phone from 127.0.0.1" in terminal.text, "\u2580" in terminal.text) == (
                    0,
                    True,
                    True,
                )
        verb(world.laptop, "status")
        assert is_used or phone.ask("/api/login", {"code": phone.secret})[0] == 401


def test_without_a_private_network_a_link_is_for_this_machine_and_says_so(world: World) -> None:
    verb(world.mini, "config.set", key="phone.interface", value="lo")
    said = world.mini.run("share", "add", "shared", "--watch", "1h")
    assert (said.out.startswith("http://127.0.0.1:"), "works only here" in said.err, "Tailscale" in said.err) == (
        True,
        True,
        True,
    )
    with Visitor(said.out.strip()).open("/api/watch") as stream:
        assert next(events(stream))[1]["state"]["title"] == "about the tax"
    assert " shared " in world.mini.run("share", "list").out
    world.mini.run("share", "remove", "shared")


@pytest.mark.skipif(not shutil.which("ntfy"), reason="needs ntfy (conda-forge)")
def test_a_real_ntfy_server_gets_a_link_without_a_token(world: World, tmp_path: Path) -> None:
    phone, address, session = world.phone(), f"127.0.0.1:{free_port()}", Session(world.laptop, world.laptop.user)
    (tmp_path / "server.yml").write_text(f'listen-http: "{address}"\nvisitor-request-limit-exempt-hosts: 127.0.0.1\n')

    def messages() -> list[dict[str, Any]]:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{address}/topic/json?poll=1"
        ) as got:
            return [json.loads(line) for line in got]

    with subprocess.Popen(
        ["ntfy", "serve", "--config", str(tmp_path / "server.yml")], stderr=subprocess.DEVNULL
    ) as server:
        try:
            until("ntfy listens", Visitor(f"http://{address}").is_served)
            for count, options in ((2, ()), (4, ("--content",))):
                world.laptop.run("dashboard", "phone", "--push", f"http://{address}/topic", *options)
                hook = session.prompt(command=f"make {CANARY} {TOKEN}")
                last = until("the notice", lambda count=count: messages()[count - 1 :])[0]
                assert (last["click"], "actions" in last) == (f"https://{phone.url.netloc}/#inbox", False)
                assert (CANARY in last["message"], TOKEN in last["message"]) == (bool(options), False)
                assert (answer(phone, session.item(world.laptop), "deny"), reply(hook)["behavior"]) == (200, "deny")
            assert len(world.laptop.ask("rule")) == 1
            world.laptop.run("dashboard", "phone", "--push", "off")
        finally:
            server.terminate()


@pytest.mark.skipif(
    not (shutil.which("chromedriver") and shutil.which("certutil")),
    reason="needs chromium, chromedriver and certutil (Debian: libnss3-tools)",
)
def test_chromium_pairs_by_tls_answers_from_a_new_tab_and_watches(world: World, tmp_path: Path) -> None:
    laptop, session = world.laptop, Session(world.laptop, world.laptop.user)
    (trusted := tmp_path / ".pki" / "nssdb").mkdir(parents=True)
    for words in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "test", "-i", str(world.authority.file)]):
        subprocess.run(["certutil", "-d", f"sql:{trusted}", *words], check=True)
    verb(laptop, "config.set", key="phone.host", value=HOSTS[1])
    with open_browser(tmp_path, "--window-size=420,860", light=True) as browser:

        def wait_text(text: str) -> None:
            until(f"the page shows {text}", lambda: text in browser.evaluate("document.body.innerText"))

        url = verb(laptop, "phone")["url"]
        browser.call("/url", url=url)
        until(
            "the token is kept",
            lambda: browser.evaluate("localStorage.length && JSON.stringify(localStorage).includes('hmt_')"),
        )
        assert "code" not in browser.evaluate("location.href")
        hook, there = session.prompt(command="make here"), Session(world.mini, world.mini.user)
        name_answerers(world.mini)
        other = there.prompt(command="make there")
        browser.call("/window", handle=browser.call("/window/new", type="tab")["handle"])
        browser.call("/url", url=url.partition("#")[0] + "#inbox")
        wait_text("make here")
        wait_text("Answer this on mini, which accepts no approvals from here.")
        allow = (
            "[...document.querySelectorAll('button')].filter((one) => /^Allow/.test(one.textContent) && !one.disabled "
            "&& one.ariaDisabled != 'true')"
        )
        until("one prompt can be allowed", lambda: browser.evaluate(f"{allow}.length") == 1)
        browser.evaluate(f"{allow}[0].click()")
        assert reply(hook) == {"behavior": "allow"}
        other.terminate()
        link, _ = world.link()
        verb(laptop, "phone.revoke", device="phone")
        until("the page drops its token", lambda: not browser.evaluate("JSON.stringify(localStorage).includes('hmt_')"))

        browser.call("/url", url=link["url"])
        wait_text("finished the tax")
        browser.evaluate("document.querySelector('details').open = true")
        world.go_on(MARKUP)
        wait_text(MARKUP)
        assert browser.evaluate("[location.hash, document.images.length, document.querySelector('details').open]") == [
            "",
            0,
            True,
        ]
        verb(laptop, "unshare", project=link["id"])
        wait_text("expired or was ended")
        assert "tax" not in browser.evaluate("document.body.innerText")
    verb(laptop, "config.set", key="phone.host", value="")
