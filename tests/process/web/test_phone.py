"""``phone`` and ``share --watch`` on two real nodes; ``laptop`` has a certificate, and serves it on loopback."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.features.sessions.test_fleet import CANARY, TOKEN
from tests.features.web.test_phone import HOSTS, World, answer, refusal, start_fleet
from tests.process.nodes import open_network, until
from tests.process.prompts import Session, reply, verb
from tests.support.fakes.phones import Visitor, events
from tests.support.fakes.ports import free_port
from tests.support.fakes.screens import Terminal
from tests.support.fakes.webhook import open_webhook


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
        assert said in refusal(laptop, "dashboard.phone").message
        assert not Visitor(phone.url.geturl()).is_served(), "nothing is served in its place"
    renewed = authority.issue(*HOSTS)
    verb(laptop, "config.set", key="phone.host", value="other.example.test")
    assert "not for other.example.test" in laptop.fault("dashboard", "phone", code=5)["message"]
    verb(laptop, "config.set", key="phone.host", value="")
    until("it is served again", lambda: serial() == renewed)
    assert phone.ask("/api/inbox")[0] == 200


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
    assert [(phone["name"], phone["start"]) for phone in verb(world.laptop, "dashboard.phone.list")] == [
        ("pixel", False)
    ]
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


def test_a_notice_of_a_run_has_no_text_of_it_and_a_phone_can_only_deny_the_run(world: World) -> None:
    phone = world.phone()
    with open_webhook() as (url, posted):
        world.laptop.run("dashboard", "phone", "--push", "-", stdin=f"{url}/secret-topic-of-ana\n")
        world.laptop.network.secrets.add("secret-topic-of-ana")
        world.mini.run("run", "laptop", "--no-tree", "--detach", "--", "echo", CANARY)
        wanted = b"A request to run on laptop waits in the inbox"
        [notice] = until("a notice", lambda: [one for one in posted if one.body == wanted])
        assert verb(world.laptop, "dashboard.phone.push")["rule"] is None
    assert notice.headers["Click"] == f"https://{phone.url.netloc}/#inbox"
    assert set(notice.headers) == {"Host", "User-Agent", "Connection", "Content-Type", "Content-Length", "Click"}
    item = next(item for item in phone.ask("/api/inbox")[1] if item["kind"] == "task")
    assert (answer(phone, item, "allow"), answer(phone, item, "deny")) == (403, 200)
